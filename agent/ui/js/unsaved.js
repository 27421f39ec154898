/**
 * What the user has typed and not saved yet. It stays while the user visits other pages, but only in the
 * memory of the tab. So the browser asks before it closes the tab.
 */

/** @type {{ texts: Map<string, any>, isChanged: (text: any) => boolean }[]} */
const stores = [];

addEventListener('beforeunload', (event) => {
  if (hasUnsaved()) event.preventDefault();
});

/**
 * Returns a new map for the unsaved objects of one kind.
 *
 * @template Text
 * @param {(text: Text) => boolean} isChanged whether the user would miss it
 * @returns {Map<string, Text>}
 */
export function unsavedMap(isChanged) {
  const texts = new Map();
  stores.push({ texts, isChanged });
  return texts;
}

export function hasUnsaved() {
  return stores.some(({ texts, isChanged }) => [...texts.values()].some(isChanged));
}

export function dropUnsaved() {
  for (const { texts } of stores) texts.clear();
}
