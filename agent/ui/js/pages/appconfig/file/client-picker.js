/** Lets the user pick the addresses of a grey rule from the clients that follow the file. */

import { askForm } from '../../../components/form.js';
import { matcher } from '../../../components/search.js';
import { empty, loaded, notice } from '../../../components/state.js';
import { h } from '../../../dom.js';
import { compareNames } from '../../../i18n.js';
import { addressesOf } from '../../../lists.js';
import { say } from '../../../text/appconfig.js';
import { say as grey } from '../../../text/grey.js';
import { incompleteNotice } from './clients.js';

/** Maximum number of addresses that are shown at once. */
const SHOWN_MAX = 200;

/**
 * @param {import('../file.js').FileContext} context
 * @param {HTMLInputElement} input the list of addresses. Those without a client stay in it
 */
export function pickClients({ page, subscribers }, input) {
  const picked = new Set(addressesOf(input.value));
  let searched = '';

  /** @param {Subscriber[]} all */
  function list(all) {
    const matches = matcher(searched);
    /** A rule cannot tell apart the clients of one address. @type {Map<string, Set<string>>} */
    const names = new Map();
    for (const { Address, ID, App } of all.filter((client) => client.Address)) {
      names.set(Address, (names.get(Address) ?? new Set()).add([App, ID].filter(Boolean).join(' ')));
    }
    const warning = incompleteNotice(subscribers);
    if (names.size === 0) return warning || empty(say.noClients, say.noClientsText);
    const shown = [...names].filter(([address, clients]) => matches(address, ...clients)).sort(([a], [b]) => compareNames(a, b));
    return [
      warning,
      shown.length > SHOWN_MAX && notice(grey.tooMany(SHOWN_MAX)),
      shown.length === 0 && h('p.muted', say.noMatches),
      shown.slice(0, SHOWN_MAX).map(([address, clients]) => h('label.check', { key: address },
        h('input', { type: 'checkbox', checked: picked.has(address), onchange: () => picked.delete(address) || picked.add(address) }),
        h('span', h('code', address), h('span.hint', [...clients].filter(Boolean).join(', '))))),
    ];
  }

  return askForm(page, {
    title: grey.pickTitle,
    action: grey.usePicked,
    fields: () => [
      h('p.hint', grey.pickText),
      h('input', { type: 'search', placeholder: grey.searchClients, 'aria-label': grey.searchClients, oninput: (event) => (searched = event.currentTarget.value) }),
      loaded(subscribers(), list),
    ],
    submit: async () => (input.value = [...picked].join(', ')),
  });
}
