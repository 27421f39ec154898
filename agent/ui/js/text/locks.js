/** Texts of the page about locks and sessions. */

import { h } from '../dom.js';
import { number, plural, texts } from '../i18n.js';

/** A session ends when one of these conditions holds. Without conditions, it never ends by itself. */
/** @typedef {{ ttl: string, checks: string[] }} Conditions */

export const say = texts({
  // Lists
  title: { en: 'Locks and sessions', zh: '锁与会话' },
  locks: { en: 'Locks', zh: '锁' },
  sessions: { en: 'Sessions', zh: '会话' },
  search: { en: 'Search by lock, program, session or node', zh: '按锁、程序、会话或节点搜索' },
  lock: { en: 'Lock', zh: '锁' },
  session: { en: 'Session', zh: '会话' },
  node: { en: 'Node', zh: '节点' },
  heldBy: { en: 'Held by', zh: '持有者' },
  nobody: { en: 'nobody', zh: '无' },
  waiting: { en: 'Waiting', zh: '等待中' },
  waitingCount: (/** @type {number} */ count) => ({
    en: plural(count, '# session waits', '# sessions wait'),
    zh: `${number(count)} 个会话正在等待`,
  }),
  heldCount: (/** @type {number} */ count) => ({
    en: plural(count, 'Holds # lock', 'Holds # locks'),
    zh: `持有 ${number(count)} 个锁`,
  }),
  waits: { en: 'Waits for a lock', zh: '正在等待锁' },
  acquired: (/** @type {Child} */ time) => ({ en: ['acquired ', time], zh: ['获取时间：', time] }),
  acquiredBefore: { en: 'acquired before you opened this page', zh: '在您打开此页面之前获取' },
  taken: (/** @type {number} */ count, /** @type {number} */ limit) => ({
    en: `${number(count)} of ${number(limit)} places taken`,
    zh: `已占用 ${number(count)} / ${number(limit)} 个名额`,
  }),
  tooMany: (/** @type {number} */ count) => ({
    en: `There are more than ${number(count)} locks. The others are not shown.`,
    zh: `锁的数量超过 ${number(count)} 个，其余未显示。`,
  }),
  someKeys: {
    en: ['Your token lacks ', h('code', 'key:read'), ' for some keys, so locks may be missing here.'],
    zh: ['您的令牌缺少部分键的 ', h('code', 'key:read'), ' 权限，此处可能未显示全部锁。'],
  },
  noLocks: { en: 'No lock is held', zh: '当前没有被持有的锁' },
  noLocksText: {
    en: ['With ', h('code', 'muster lock'), ', a program runs on one machine at a time. Its lock then appears here.'],
    zh: ['使用 ', h('code', 'muster lock'), ' 可以让程序同一时间只在一台机器上运行，其锁将显示在此处。'],
  },
  noSessions: { en: 'No sessions', zh: '暂无会话' },
  noSessionsText: {
    en: ['Programs create sessions to hold locks. ', h('code', 'muster lock'), ' does this for any program.'],
    zh: ['程序通过创建会话来持有锁。', h('code', 'muster lock'), ' 可为任何程序完成此操作。'],
  },
  noMatches: { en: 'Nothing found', zh: '没有匹配的结果' },
  showAll: { en: 'Show all', zh: '显示全部' },

  // One lock
  back: { en: 'Back to the list', zh: '返回列表' },
  key: { en: 'Key', zh: '键' },
  free: {
    en: 'Nobody holds this lock, although sessions wait for it. If the last holder has ended without releasing it, the lock-delay must pass first.',
    zh: '有会话正在等待此锁，但当前无人持有。如果上一个持有者未释放锁就已结束，需要先等待锁延迟时间。',
  },
  released: { en: 'Nobody holds this lock any more', zh: '此锁已无人持有' },
  releasedText: { en: 'When it is acquired again, it appears here.', zh: '再次被获取后，将显示在此处。' },
  noneWaiting: { en: 'No session is known to wait.', zh: '未发现等待中的会话。' },
  uncounted: (/** @type {number} */ count) => ({
    en: plural(count, '# more session may be waiting: it holds no lock, and names none.', '# more sessions may be waiting: they hold no lock, and name none.'),
    zh: `另有 ${number(count)} 个会话可能在等待：它们未持有锁，也未指明等待哪个锁。`,
  }),
  showSessions: { en: 'Show all sessions', zh: '查看全部会话' },
  mayWait: { en: 'Possibly waiting', zh: '可能在等待' },
  mayWaitText: {
    en: 'These sessions hold no lock. They were found in no queue, so it is not known for which lock they wait.',
    zh: '以下会话未持有任何锁。未在任何队列中找到它们，因此无法得知它们在等待哪个锁。',
  },
  more: (/** @type {number} */ count) => ({ en: `and ${number(count)} more`, zh: `还有 ${number(count)} 个` }),

  // One session
  hidden: { en: 'Your token may not see this session.', zh: '您的令牌无权查看此会话。' },
  holds: { en: 'Holds', zh: '持有的锁' },
  holdsNothing: { en: 'This session holds no locks.', zh: '此会话未持有任何锁。' },
  waitsFor: { en: 'Waits for', zh: '正在等待的锁' },
  name: { en: 'Name', zh: '名称' },
  id: { en: 'Session ID', zh: '会话 ID' },
  started: { en: 'Started', zh: '创建时间' },
  ends: { en: 'Ends', zh: '结束条件' },
  endsWhen: (/** @type {Conditions} */ { ttl, checks }) => ({
    en: ttl || checks.length > 0
      ? `When ${[ttl && `it is not renewed for ${ttl}`, checks.length > 0 && `a check becomes critical: ${checks.join(', ')}`].filter(Boolean).join(', or ')}`
      : 'Only when someone ends it, or its node is removed',
    zh: ttl || checks.length > 0
      ? [ttl && `${ttl} 内未续期`, checks.length > 0 && `检查变为异常：${checks.join('、')}`].filter(Boolean).join('，或')
      : '仅当被主动结束，或其节点被移除',
  }),
  afterwards: { en: 'Afterwards', zh: '结束后' },
  ended: { en: 'This session has ended', zh: '此会话已结束' },
  endedText: { en: 'Its locks are released.', zh: '其持有的锁已释放。' },

  // The end of a session
  end: { en: 'End session', zh: '结束会话' },
  endTitle: (/** @type {string} */ name) => ({ en: `End session ${name}`, zh: `结束会话 ${name}` }),
  loses: (/** @type {number} */ count) => ({
    en: plural(count, 'It loses this lock:', 'It loses # locks:'),
    zh: count === 1 ? '它将失去此锁：' : `它将失去 ${number(count)} 个锁：`,
  }),
  consequence: (/** @type {boolean} */ deletes, /** @type {number} */ delay) => ({
    en: [
      deletes ? 'The locked keys are deleted.' : 'The locks are released.',
      delay > 0 ? `Others can acquire them after a lock-delay of ${number(delay)} s.` : 'Others can acquire them at once.',
    ].join(' '),
    zh: [
      deletes ? '其锁定的键将被删除，' : '锁将被释放，',
      delay > 0 ? `其他会话需等待 ${number(delay)} 秒的锁延迟后才能获取。` : '其他会话可立即获取。',
    ].join(''),
  }),
  programContinues: {
    en: 'The program may continue until it notices that its session has ended.',
    zh: '程序在察觉会话已结束之前，可能会继续运行。',
  },
  losesQueries: (/** @type {string} */ names) => ({
    en: `These prepared queries are deleted with it: ${names}.`,
    zh: `以下预定义查询将随之删除：${names}。`,
  }),
  mayHoldMore: {
    en: 'Not all locks are known, so it may hold others.',
    zh: '尚未获取全部锁，它可能还持有其他锁。',
  },
  sessionEnded: (/** @type {string} */ name) => ({ en: `Session ${name} has ended`, zh: `会话 ${name} 已结束` }),
});
