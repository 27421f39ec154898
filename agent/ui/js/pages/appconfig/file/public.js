/**
 * Public files. Apollo's clients of any app get their values. An app is linked to a public file by
 * having a file of the same name, whose values win.
 */

import { readFile } from '../store.js';

/** @typedef {import('../../../page.js').Page} Page */

/** Each app has a file of this name, so it is never shared. */
export const OWN_FILE = 'application.properties';

/**
 * Returns the public files of other apps, without their variants.
 *
 * @param {Page} page
 * @param {string} app
 * @param {string} [name] selects the files with this name
 */
export async function publicFiles(page, app, name = '') {
  // The search takes only short texts.
  const { Files, Truncated, TimedOut } = await page.get('/v1/search', { query: { public: true, q: [...name].slice(0, 64).join(''), limit: 1000, stale: true } });
  const isWanted = (/** @type {string} */ other) => other !== OWN_FILE && (name === '' || other === name.toLowerCase());
  const files = Files.filter(({ App, Name, Variant }) => App !== app && !Variant && isWanted(Name.toLowerCase()));
  return { files, isCut: Truncated || TimedOut };
}

/**
 * Returns the public file to which a file is linked. Of several, clients get the oldest.
 *
 * @param {Page} page
 * @param {FileName} file
 */
export async function linkedFile(page, { App, Name }) {
  const files = await Promise.all((await publicFiles(page, App, Name)).files.map((other) => readFile(page, other)));
  return files.flatMap((file) => file ?? []).toSorted((a, b) => a.CreateIndex - b.CreateIndex)[0];
}
