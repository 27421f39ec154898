/** The grey rules of a file, each with the clients that it reaches. */

import { asked } from '../../../asked.js';
import { differenceView } from '../../../code/views.js';
import { confirm } from '../../../components/form.js';
import { icon } from '../../../components/icon.js';
import { pairs } from '../../../components/pairs.js';
import { permitted } from '../../../components/permitted.js';
import { empty, whenAnswered } from '../../../components/state.js';
import { tags } from '../../../components/tags.js';
import { h } from '../../../dom.js';
import { say } from '../../../text/appconfig.js';
import { say as grey } from '../../../text/grey.js';
import { withFile } from '../address.js';
import { about, currentOf, permissionsFor, readRelease } from '../store.js';
import { clientName } from './clients.js';
import { promote } from './release.js';
import { askRule, textsOf } from './rule-form.js';

/** Number of clients that a rule names. */
const NAMED_MAX = 12;

/**
 * @param {import('../file.js').FileContext} context
 * @returns {(file: AppFile) => Child}
 */
export function greyRules(context) {
  const { page, name, subscribers, cover } = context;
  const difference = differenceView();
  const read = asked(page, (/** @type {number} */ a, /** @type {number} */ b) => Promise.all([readRelease(page, name, a), readRelease(page, name, b)]));
  /** The rule whose difference is shown. */
  let opened = '';

  /** @param {string} rule */
  async function end(rule) {
    await confirm(page, {
      title: withFile(grey.endTitle(rule), name),
      text: grey.endText,
      action: grey.end,
      run: () => page.remove('/v1/appconfig/grey/', about(name, { rule })),
    });
    page.refresh();
  }

  /** @param {string} rule */
  function reach(rule) {
    const { answer, error } = subscribers();
    if (!answer) return error && h('span.muted', grey.unknownClients);
    const reached = answer.data.filter(({ Rule }) => Rule === rule);
    return h('div.reach',
      h('a', { href: page.linkTo({ part: 'clients', rule }) }, grey.reaches(reached.length, answer.data.length)),
      answer.data.length > 0 && h('div.share', h('div', { style: { width: `${100 * reached.length / answer.data.length}%` } })),
      reached.length > 0 && tags([...reached.slice(0, NAMED_MAX).map(clientName), ...reached.length > NAMED_MAX ? ['…'] : []]));
  }

  /**
   * @param {AppFile} file
   * @param {GreyRule} rule
   */
  function ruleView(file, rule) {
    const { ID, Match, Priority, Release, Comment, Secret } = rule;
    const hidden = cover(file, Secret);
    const isOpen = opened === ID;
    return h('li', { key: ID },
      h('header.title-line',
        h('div.title', h('h2', say.rule(ID)), Secret && !file.Secret && h('span.tag', say.secretMark), Comment.trim() && h('span.muted', Comment)),
        h('div.actions', permissionsFor(page, name).mayPublish && [
          h('button', { type: 'button', onclick: () => askRule(context, file, rule) }, `${grey.change}…`),
          h('button.danger', { type: 'button', onclick: () => end(ID) }, `${grey.end}…`),
          !hidden && h('button.primary', { type: 'button', onclick: () => promote(page, file, rule) }, `${say.promote}…`),
        ])),
      pairs([
        [grey.selects, Match.map((condition, i) => h('p', i > 0 && h('span.muted', grey.or), conditionView(condition)))],
        [grey.priority, Priority !== 0 && String(Priority)],
        [say.clients, reach(ID)],
        [say.content, [say.release(Release), ' ', h('button.quiet.link', { type: 'button', 'aria-expanded': isOpen, onclick: () => (opened = isOpen ? '' : ID) },
          isOpen ? grey.hideChanges : grey.showChanges)]],
      ]),
      !file.Secret && hidden,
      isOpen && !hidden && whenAnswered(read(currentOf(file), Release), ([before, after]) =>
        difference({ title: say.currentRelease(file.Release), bytes: before.bytes }, { title: say.release(Release), bytes: after.bytes }, file.Format)));
  }

  return (file) => [
    h('div.filters', h('p.muted', grey.about), h('div.actions', currentOf(file) > 0 && !cover(file)
      && permitted(permissionsFor(page, name).mayPublish, 'appconfig:write',
        h('button', { type: 'button', onclick: () => askRule(context, file) }, icon('plus'), grey.create)))),
    file.Rules.length > 0 && h('ul.entries', file.Rules.map((rule) => ruleView(file, rule))),
    cover(file) || (file.Rules.length === 0 && empty(grey.noRules, currentOf(file) > 0 ? grey.noRulesText : grey.publishFirst)),
  ];
}

/** @param {GreyCondition} condition */
function conditionView(condition) {
  const parts = Object.entries(textsOf(condition)).filter(([, text]) => text !== '').map(([part, text]) =>
    (part === 'Percent' ? h('strong', grey.share(text)) : [grey[/** @type {keyof GreyCondition} */ (part)], ' ', h('code', text)]));
  return parts.map((part, i) => [i > 0 && h('span.muted', grey.and), part]);
}
