/** Lets the user choose a file, and saves a value as a file. */

/** Largest file that is read, in bytes. No agent accepts larger values. */
export const FILE_MAX = 16 << 20;

/**
 * Asks for a file.
 *
 * @returns {Promise<File | undefined>} `undefined` if the user has cancelled
 */
export function chooseFile() {
  const input = document.createElement('input');
  input.type = 'file';
  return new Promise((resolve) => {
    input.onchange = () => resolve(input.files?.[0]);
    input.oncancel = () => resolve(undefined);
    input.click();
  });
}

/**
 * Saves a value as a file with the last part of the key as its name.
 *
 * @param {string} key
 * @param {Uint8Array<ArrayBuffer>} value
 */
export function download(key, value) {
  const link = document.createElement('a');
  link.href = URL.createObjectURL(new Blob([value], { type: 'application/octet-stream' }));
  link.download = key.split('/').findLast((part) => part !== '') ?? 'value';
  link.click();
  // By then, the browser has begun to read the data.
  setTimeout(() => URL.revokeObjectURL(link.href), 60_000);
}
