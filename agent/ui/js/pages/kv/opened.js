/** The folders that are open in the list. They are still open when the user returns to the list. */

/**
 * Scope and prefix of each open folder.
 *
 * @type {Set<string>}
 */
const opened = new Set();

/** The open folders of a datacenter and namespace. */
export class OpenFolders {
  /** @param {string} scope as in `page.scope` */
  constructor(scope) {
    this.start = `${scope} `;
  }

  /** @param {string} folder */
  has(folder) {
    return opened.has(this.start + folder);
  }

  /**
   * @param {string} folder
   * @param {boolean} isOpen
   */
  set(folder, isOpen) {
    const id = this.start + folder;
    if (isOpen) opened.add(id);
    // Also closes the folders inside, so that all folders above an open one are open.
    else for (const other of opened) if (other.startsWith(id)) opened.delete(other);
  }

  /**
   * Returns the open folders that are directly in another one.
   *
   * @param {string} folder
   */
  inside(folder) {
    const start = this.start + folder;
    return [...opened]
      .filter((id) => id.startsWith(start) && id.indexOf('/', start.length) === id.length - 1)
      .map((id) => id.slice(this.start.length));
  }
}
