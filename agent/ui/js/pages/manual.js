/** The manual of this release, with a search. The agent has it, so it needs neither a token nor a server. */

import { agent } from '../agent.js';
import { request } from '../api.js';
import { asked } from '../asked.js';
import { manualPath } from '../components/manual-link.js';
import { search } from '../components/search.js';
import { empty, whenAnswered } from '../components/state.js';
import { cached, h } from '../dom.js';
import { current } from '../router.js';
import { say } from '../text/manual.js';
import { say as common } from '../text/shell.js';

/** A text, or a tag with its target and children; see `cli/manual/src/node.rs`. @typedef {string | [string, string, unknown[]]} ManualNode */

/** @typedef {{ Topic: string, Title: string, Excerpt: string }} ManualHit */

const FILES = `${agent.path}@manual/`;

/** How long the user must stop typing before the agent is asked, in milliseconds. */
const PAUSE = 150;

/** @param {import('../page.js').Page} page */
export default function manual(page) {
  const name = page.rest.join('/') || 'index';
  const { signal } = page;
  const content = asked(page, async () => /** @type {ManualNode[]} */ ((await request('GET', FILES, { name: `${name}.json`, signal })).data));
  const found = asked(page, async (/** @type {string} */ q) => /** @type {ManualHit[]} */ ((await request('GET', `${FILES}search`, { query: { q }, signal })).data), PAUSE);

  const article = cached((/** @type {ManualNode[]} */ nodes) => h('article.panel', { key: 'article', lang: name.startsWith('zh-CN/') ? 'zh-CN' : 'en' }, nodes.map(element)));
  // The router sets the position of the page before the content has arrived, or just after this call.
  const showPlace = cached((/** @type {typeof current.visit} */ { position }, /** @type {boolean} */ isArticle) => requestAnimationFrame(() => {
    const heading = isArticle && position === undefined && headingAt(location.hash);
    if (heading) heading.scrollIntoView();
    else scrollTo(0, position ?? 0);
  }));

  /** @param {ManualNode[]} nodes */
  function view(nodes) {
    page.title = textOf(nodes[0] ?? common.manual);
    showPlace(current.visit, true);
    return article(nodes);
  }

  /** @param {string} words */
  function results(words) {
    page.title = say.search;
    const { latest, error } = found(words);
    if (latest) showPlace(current.visit, false);
    return whenAnswered({ data: latest, error }, (hits) => (hits.length === 0 ? empty(say.nothing, say.inEnglish) : h('ul.panel.matches', { key: 'hits' },
      hits.map(({ Topic, Title, Excerpt }) => h('li', { key: Topic }, h('a', { href: manualPath(Topic) }, Title), h('p.muted', Excerpt))))));
  }

  return () => {
    const words = page.state('q').trim();
    return [
      h('div.filters', search(page, say.search), h('a.button', { href: manualPath('index') }, say.contents), h('span.muted', `Muster ${agent.version}`)),
      words ? results(words) : whenAnswered(content(), view),
    ];
  };
}

/** @param {string} hash */
function headingAt(hash) {
  const links = /** @type {NodeListOf<HTMLAnchorElement>} */ (document.querySelectorAll('article :is(h2, h3, h4) > a'));
  return [...links].find((link) => link.hash === hash)?.parentElement;
}

/**
 * @param {unknown} node a `ManualNode`
 * @returns {Child}
 */
function element(node) {
  if (typeof node === 'string') return node;
  const [tag, target, nodes] = /** @type {Exclude<ManualNode, string>} */ (node);
  const children = nodes.map(element);
  switch (tag) {
    case 'h2': case 'h3': case 'h4': return h(tag, h('a', { href: `#${target}` }, children));
    case 'topic': return h('a', { href: manualPath(target) }, children);
    case 'file': return h('a', { href: FILES + target, target: '_blank' }, children);
    case 'url': return h('a', { href: target, target: '_blank', rel: 'noreferrer' }, children);
    case 'source': return h('span.source', { title: target }, children);
    case 'img': return h('img', { src: FILES + target, alt: textOf(node) });
    case 'ol': return h('ol', { start: target }, children);
    case 'pre': return h('pre', { tabindex: 0 }, children);
    case 'thead': return h('thead', h('tr', children));
    case 'table': return h('div.scrolls', { tabindex: 0 }, h('table', children[0], h('tbody', children.slice(1))));
    default: return h(tag, children);
  }
}

/**
 * @param {unknown} node a `ManualNode`
 * @returns {string}
 */
function textOf(node) {
  return typeof node === 'string' ? node : /** @type {Exclude<ManualNode, string>} */ (node)[2].map(textOf).join('');
}
