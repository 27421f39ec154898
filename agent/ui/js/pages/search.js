/** One search over the services and files of the namespace. */

import { heading } from '../components/heading.js';
import { icon } from '../components/icon.js';
import { matches, searcher } from '../components/matches.js';
import { search } from '../components/search.js';
import { INSTANCE_RULES, empty, notice, whenAnswered } from '../components/state.js';
import { h } from '../dom.js';
import { say } from '../text/search.js';
import { say as common } from '../text/shell.js';

/** @param {import('../page.js').Page} page */
export default function searchAll(page) {
  const ask = searcher(page);

  return () => {
    const text = page.state('q');
    const label = page.state('label');
    const isPublic = page.state('public') !== '';
    const { data, latest, error } = ask(text, label, isPublic);
    const isAsked = text.trim() !== '' || label !== '' || isPublic;
    return [
      heading(page, { title: common.searchAll }),
      // The router gives the focus to the page after it is drawn.
      h('div.filters', { oncreate: (element) => queueMicrotask(() => element.querySelector('input')?.focus()) },
        search(page, say.field),
        h('label.check', h('input', {
          type: 'checkbox', checked: isPublic, onchange: (event) => page.setState({ public: event.currentTarget.checked ? 'true' : '' }),
        }), say.onlyPublic),
        label && h('a.button', { href: page.linkTo({ label: '' }) }, say.withLabel(label), icon('close'))),
      isAsked && unsearched(page),
      whenAnswered({ data: latest, error }, (results) => {
        if (results.Services.length + results.Files.length > 0 || results.TimedOut) return matches(page, results);
        return empty(isAsked && data ? say.noMatches : say.start, say.scope);
      }),
    ];
  };
}

/**
 * Names the permissions without which the search finds no services, or no files.
 *
 * @param {import('../page.js').Page} page
 */
function unsearched(page) {
  const lacking = [...INSTANCE_RULES, 'appconfig:read'].filter((rule) => page.may(rule.replace(':read', ''), '', 'read-some') === false);
  return lacking.length > 0 && notice(common.filtered, lacking.map((rule) => [' ', common.needs(rule, '')]));
}
