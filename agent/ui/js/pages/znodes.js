/** A znode of ZooKeeper with its children. Only ZooKeeper's clients can change it. */

import { navigate } from '../address.js';
import { decode, textOf } from '../code/bytes.js';
import { byteView, textView } from '../code/viewer.js';
import { heading, subheading } from '../components/heading.js';
import { pairs } from '../components/pairs.js';
import { denied, empty, loaded, notice, skeleton } from '../components/state.js';
import { table } from '../components/table.js';
import { tags } from '../components/tags.js';
import { relativeTime } from '../components/time.js';
import { cached, h } from '../dom.js';
import { number } from '../i18n.js';
import { reopen } from '../router.js';
import { say as common } from '../text/shell.js';
import { say } from '../text/znodes.js';

/** @param {import('../page.js').Page} page */
export default function znodes(page) {
  const parts = page.rest;
  const path = location.pathname;
  const link = (/** @type {string[]} */ names) => page.link('znodes', ...names);
  /** The name after which the list of children begins. */
  const after = page.state('after');
  // The watch is for one page of children, also after the back button.
  addEventListener('popstate', () => location.pathname === path && page.state('after') !== after && reopen(), { signal: page.signal });
  const znode = page.watch('/v1/znodes/', { name: parts.join('/'), query: { after } });
  const [showText, showBytes, decoded] = [textView(), byteView(), cached(decode)];

  /** @type {(rows: ZnodeChild[]) => Child} */
  const children = table(page, {
    label: () => say.children,
    columns: [
      { name: 'name', title: () => say.name, width: 'minmax(0, 4fr)', cell: ({ Name }) => h('span', { title: Name }, Name) },
      { name: 'kind', title: () => say.kind, width: 'minmax(0, 1fr)', cell: ({ Kind }) => say[Kind], narrow: 'side' },
      { name: 'children', title: () => say.children, width: 'minmax(0, 1fr)', cell: ({ ChildCount }) => number(ChildCount), narrow: 'hidden' },
      { name: 'size', title: () => say.size, width: 'minmax(0, 1fr)', cell: ({ Size }) => number(Size), narrow: 'hidden' },
      { name: 'changed', title: () => say.changed, width: 'minmax(0, 1fr)', cell: ({ ModifyTime }) => time(ModifyTime), narrow: 'below' },
    ],
    key: ({ Name }) => Name,
    href: ({ Name }) => link([...parts, Name]),
    sort: 'name',
  });

  /** @param {Znode} found */
  function data({ Data, Path }) {
    if (Data === undefined) return h('p.muted', say.hidden);
    const bytes = decoded(Data);
    const text = textOf(bytes);
    return bytes.length > 0 && [subheading(say.data), text === undefined ? showBytes(bytes, say.data) : showText(text, say.data)];
  }

  /** @param {string} title @param {string} last the child before the wanted page */
  function pageButton(title, last) {
    return h('button', { type: 'button', onclick: () => navigate(page.linkTo({ after: last })) }, title);
  }

  /** @param {Znode} found */
  const view = (found) => [
    pairs([
      [say.path, h('code', found.Path)],
      [say.kind, say[found.Kind]],
      [say.session, found.Session && h('code', found.Session)],
      ['TTL', found.TTL],
      [say.version, number(found.Version)],
      [say.created, time(found.CreateTime)],
      [say.changed, time(found.ModifyTime)],
      ['ACL', found.ACL && tags(found.ACL)],
    ]),
    data(found),
    subheading(say.children, h('span.muted', number(found.ChildCount)), [
      after !== '' && pageButton(say.first, ''),
      found.MoreChildren && pageButton(say.next, found.Children.at(-1)?.Name ?? ''),
    ]),
    after === '' && !found.MoreChildren && found.ChildCount > found.Children.length && notice(say.hiddenChildren(found.ChildCount - found.Children.length)),
    found.Children.length > 0 ? children(found.Children) : (found.ChildCount === 0 || after !== '') && empty(say.noChildren),
  ];

  function content() {
    const status = znode.error?.status;
    if (status === 404) return empty(say.missing, say.missingText);
    // The agent's error does not say whether the token's rules or the znode's own ACL have refused.
    const mayRead = status === 403 && page.may('znode', `/${parts.join('/')}`, 'read');
    if (mayRead === undefined) return skeleton();
    return mayRead ? denied(common.denied, say.private) : loaded(znode, view);
  }

  return () => [
    heading(page, {
      title: parts.at(-1) ?? common.znodes,
      parents: parts.map((_, i) => ({ title: parts[i - 1] ?? common.znodes, href: link(parts.slice(0, i)) })),
    }),
    parts.length === 0 && h('p.about', say.about),
    content(),
  ];
}

/** Built-in znodes have the time 0. @param {string} text */
function time(text) {
  const date = new Date(text);
  return date.getTime() > 0 && relativeTime(date);
}
