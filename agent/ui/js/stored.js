/**
 * Settings that the browser keeps for all tabs, or for this tab only. If the browser refuses to
 * store them, for example because of strict privacy settings, they last until the page is closed.
 */

/** @typedef {'browser' | 'tab'} Scope */

const PREFIX = 'muster.';

/** @type {Map<string, string>} */
const unstored = new Map();

/**
 * @param {string} name
 * @param {Scope} [scope]
 * @returns {string | undefined}
 */
export function read(name, scope = 'browser') {
  try {
    return storage(scope).getItem(PREFIX + name) ?? undefined;
  } catch {
    return unstored.get(name);
  }
}

/**
 * @param {string} name
 * @param {string | undefined} value `undefined` removes the setting
 * @param {Scope} [scope]
 */
export function write(name, value, scope = 'browser') {
  try {
    if (value === undefined) storage(scope).removeItem(PREFIX + name);
    else storage(scope).setItem(PREFIX + name, value);
  } catch {
    if (value === undefined) unstored.delete(name);
    else unstored.set(name, value);
  }
}

/**
 * Removes the browser's settings whose names begin with a text.
 *
 * @param {string} start
 */
export function removeAll(start) {
  try {
    for (const key of Object.keys(localStorage)) {
      if (key.startsWith(PREFIX + start)) localStorage.removeItem(key);
    }
  } catch {
    // The browser has stored nothing.
  }
}

/**
 * Calls this function when another tab has changed a setting.
 *
 * @param {string} name
 * @param {() => unknown} callback
 */
export function follow(name, callback) {
  addEventListener('storage', ({ key }) => {
    // There is no key if all settings were removed.
    if (key === PREFIX + name || key === null) callback();
  });
}

/** @param {Scope} scope */
function storage(scope) {
  return scope === 'tab' ? sessionStorage : localStorage;
}
