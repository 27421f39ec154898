/**
 * Requests to the HTTP API of the agent, with the user's token.
 *
 * Paths are the same as in the API. If a path ends with a name, such as the name of a service, pass
 * this name separately as `name`, so that it is always encoded. Pages use the functions of their
 * context (`page.js`), which add the datacenter and cancel reads when the page ends.
 */

import { secret } from './token.js';

/** Maximum time to wait for an answer, in milliseconds. The agent itself waits 7 s for a leader. */
const TIMEOUT = 30_000;

/** Largest answer in bytes. A larger one would exhaust the memory of the tab. */
const ANSWER_MAX = 64 << 20;

/** Number of parts of a long list that are read. Each has up to 1,000 entries. */
const PARTS_MAX = 200;

/** Errors of an agent that has lost the answer of the servers. */
const BROKEN = /^rpc error (?:making call|getting client)|leadership lost/;

/** Sends the event `doubt` if an answer suggests that the user's token is no longer valid. */
export const tokenEvents = new EventTarget();

/** An error of the agent, or a failed connection. */
export class ApiError extends Error {
  /**
   * @param {number} status HTTP status; 0 if there was no answer
   * @param {string} text the server's explanation
   */
  constructor(status, text) {
    super(text || `status ${status}`);
    this.status = status;
    this.text = text;
    const missing = /lacks permission '([^']+)'(?: on "(.*?)")?(?:[.\s]|$)/.exec(text);
    /** The permission that the token lacks, such as `service:write`, and the name it is needed for. */
    this.permission = missing && { rule: missing[1] ?? '', name: missing[2] ?? '' };
    /** The write that may have taken effect in spite of this error; `undefined` if there is none. */
    this.unanswered = /** @type {{ body: unknown } | undefined} */ (undefined);
  }

  /** Whether the object of the request does not exist. */
  get isMissing() {
    return this.status === 404 || this.text.includes('does not exist: ACL not found');
  }
}

/**
 * @typedef {object} Options
 * @property {string} [name] the name at the end of the path
 * @property {Record<string, string | string[] | number | boolean | undefined>} [query] a list repeats its parameter
 * @property {unknown} [body] an object becomes JSON; a string or `Blob` is sent as it is
 * @property {AbortSignal} [signal]
 * @property {number} [timeout] in milliseconds
 * @property {string} [token] secret of another token than that of the user
 * @property {boolean} [isRaw] whether the data of the answer are its bytes
 */

/**
 * @template Data
 * @typedef {object} Answer
 * @property {Data} data `null` if the answer is empty
 * @property {number} index for the next blocking query; 0 if the path does not support them
 * @property {boolean} isFiltered whether results are left out that the token may not see
 * @property {boolean} [isCut] whether a list has more parts than were read
 * @property {boolean} deniesByDefault whether a token sees only what its rules name
 * @property {boolean} isFromServers false for the data of the agent itself, such as its members
 * @property {boolean} hasLeader whether the server that answered knows a leader
 * @property {Headers} headers
 * @property {number} size in bytes
 * @property {Date} time when it arrived
 * @property {Date} confirmed when the data was last known to be current; earlier than `time` if there
 *   is no leader
 */

/**
 * Reads data. Of a list that the agent sends in parts, reads all parts.
 *
 * @template {keyof Reads} Path
 * @param {Path} path
 * @param {Options} [options]
 * @returns {Promise<Answer<Reads[Path]>>}
 */
export async function get(path, options) {
  const whole = await request('GET', path, options);
  let next = whole.headers.get('x-muster-next');
  for (let parts = 1; next && parts < PARTS_MAX; parts += 1) {
    const place = { [path === '/v1/appconfig/history/' ? 'before' : 'after']: decodeURIComponent(next) };
    const part = await request('GET', path, { ...options, query: { ...options?.query, ...place, index: undefined, wait: undefined } });
    whole.data.push(...part.data);
    whole.size += part.size;
    next = part.headers.get('x-muster-next');
  }
  return { ...whole, isCut: Boolean(next) };
}

/**
 * @template {keyof Writes} Path
 * @param {Path} path
 * @param {Options & { body?: Writes[Path]['body'] }} [options]
 * @returns {Promise<Answer<Writes[Path]['answer']>>}
 */
export function put(path, options) {
  return request('PUT', path, options);
}

/**
 * @template {keyof Posts} Path
 * @param {Path} path
 * @param {Options & { body?: Posts[Path]['body'] }} [options]
 * @returns {Promise<Answer<Posts[Path]['answer']>>}
 */
export function post(path, options) {
  return request('POST', path, options);
}

/**
 * @param {Deletes} path
 * @param {Options} [options]
 * @returns {Promise<Answer<unknown>>}
 */
export function remove(path, options) {
  return request('DELETE', path, options);
}

/**
 * @param {string} method
 * @param {string} path
 * @param {Options} [options]
 * @returns {Promise<Answer<any>>}
 */
export async function request(method, path, options = {}) {
  const { body, signal, timeout = TIMEOUT } = options;
  const { url, headers } = target(path, options);
  const isJson = typeof body === 'object' && !(body instanceof Blob);
  const ends = [AbortSignal.timeout(timeout), ...(signal ? [signal] : [])];
  try {
    const response = await fetch(url, {
      method,
      headers,
      body: isJson ? JSON.stringify(body) : /** @type {BodyInit | undefined} */ (body),
      signal: AbortSignal.any(ends),
      cache: 'no-store',
    });
    const bytes = await read(response);
    const text = options.isRaw && response.ok ? '' : new TextDecoder().decode(bytes);
    // This status with an index is no error: the data does not exist yet, such as keys with a
    // prefix, but the client can wait for it.
    const isEmpty = response.status === 404 && text === '' && response.headers.has('x-consul-index');
    if (response.status === 403 && text.includes('ACL not found') && !options.token) tokenEvents.dispatchEvent(new Event('doubt'));
    if (!response.ok && !isEmpty) throw new ApiError(response.status, text);
    return { ...answer(response.headers, text), size: bytes.length, ...options.isRaw && { data: bytes } };
  } catch (error) {
    if (signal?.aborted) throw error;

    const failed = error instanceof ApiError ? error : new ApiError(0, '');
    // A proxy in front of the agent reports a lost answer with 502 or 504.
    const isLost = [0, 502, 504].includes(failed.status) || BROKEN.test(failed.text);
    if (isLost && method !== 'GET') failed.unanswered = { body };
    throw failed;
  }
}

/**
 * Returns the answer of a request; `undefined` if it has one of these statuses.
 *
 * @template Data
 * @param {number[]} statuses
 * @param {Promise<Data>} sent
 */
export async function unless(statuses, sent) {
  try {
    return await sent;
  } catch (error) {
    if (error instanceof ApiError && statuses.includes(error.status)) return undefined;
    throw error;
  }
}

/**
 * Yields the objects of a response that has no end. Fails if the agent is silent for too long.
 *
 * @param {'/v1/stream'} path
 * @param {Options & { signal: AbortSignal }} options
 * @returns {AsyncGenerator<{ Index?: number, Changes?: unknown[] }>}
 */
export async function* lines(path, options) {
  const { url, headers } = target(path, options);
  const over = new AbortController();
  let timer = setTimeout(() => over.abort(), TIMEOUT);
  try {
    const response = await fetch(url, { headers, signal: AbortSignal.any([options.signal, over.signal]), cache: 'no-store' });
    if (!response.ok || !response.body) throw new ApiError(response.status, await response.text());
    const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
    for (let rest = ''; rest.length <= ANSWER_MAX;) {
      const { done, value } = await reader.read();
      if (done) return;
      clearTimeout(timer);
      timer = setTimeout(() => over.abort(), TIMEOUT);
      const [first, ...others] = value.split('\n');
      const texts = [rest + first, ...others];
      rest = texts.pop() ?? '';
      for (const text of texts) yield JSON.parse(text);
    }
  } finally {
    clearTimeout(timer);
    over.abort();
  }
}

/**
 * @param {string} path
 * @param {Options} options
 */
function target(path, { name = '', query = {}, token = secret() }) {
  const values = Object.entries(query).flatMap(([key, value]) => [value ?? []].flat().map((one) => [key, String(one)]));
  const parameters = new URLSearchParams(values);
  const url = `${path}${encodeURIComponent(name)}${values.length > 0 ? `?${parameters}` : ''}`;
  /** @type {Record<string, string>} */
  // With this header, the agent accepts a POST also if a proxy has changed its host.
  const headers = { 'X-Requested-With': 'muster' };
  if (token) headers['X-Consul-Token'] = token;
  return { url, headers };
}

/** @param {Response} response */
async function read(response) {
  const reader = response.body?.getReader();
  const chunks = [];
  let size = 0;
  while (reader) {
    const { done, value } = await reader.read();
    if (done) break;
    chunks.push(value);
    size += value.length;
    if (size > ANSWER_MAX) {
      await reader.cancel();
      throw new ApiError(response.status, 'The answer is too large for a browser.');
    }
  }
  const bytes = new Uint8Array(size);
  let end = 0;
  for (const chunk of chunks) {
    bytes.set(chunk, end);
    end += chunk.length;
  }
  return bytes;
}

/**
 * @param {Headers} headers
 * @param {string} text
 * @returns {Omit<Answer<any>, 'size'>}
 */
function answer(headers, text) {
  const isJson = headers.get('content-type')?.startsWith('application/json');
  const index = Number(headers.get('x-consul-index') ?? 0);
  const hasLeader = headers.get('x-consul-knownleader') !== 'false';
  const age = hasLeader ? 0 : Number(headers.get('x-consul-lastcontact') ?? 0);
  return {
    // Flags of a key have 64 bits. JavaScript would round them, so large ones become texts.
    data: text === '' ? null : isJson ? JSON.parse(text.replace(/"Flags": ?(\d{16,})/g, '"Flags":"$1"')) : text,
    // The index of events has 64 random bits. Do not use it, because JavaScript would round it.
    index: Number.isSafeInteger(index) ? index : 0,
    isFiltered: headers.get('x-consul-results-filtered-by-acls') === 'true',
    deniesByDefault: headers.get('x-consul-default-acl-policy') === 'deny',
    isFromServers: headers.has('x-consul-knownleader'),
    hasLeader,
    headers,
    time: new Date(),
    confirmed: new Date(Math.max(0, Date.now() - age)),
  };
}
