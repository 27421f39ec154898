/** Checks of what users type. Each returns the value, or throws the error for its field. */

import { FieldError } from './components/form.js';
import { say } from './text/edits.js';

const DURATION = /^(?:(?:\d+(?:\.\d*)?|\.\d+)(?:ns|us|µs|ms|s|m|h))+$/;
const HOST_NAME = /^[\p{L}\p{N}_][\p{L}\p{N}_.-]*$/u;

/**
 * @param {string} name of the field
 * @param {string | undefined} text
 * @param {number} [most]
 */
export function wholeNumber(name, text = '', most = 1_000_000) {
  const digits = text.normalize('NFKC');
  if (!/^\d+$/.test(digits) || Number(digits) > most) throw new FieldError(name, say.wholeNumber(most));
  return Number(digits);
}

/**
 * Accepts a duration of the API, or nothing.
 *
 * @param {string} name
 * @param {string | undefined} text
 */
export function duration(name, text = '') {
  if (text !== '' && text !== '0' && !DURATION.test(text)) throw new FieldError(name, say.duration);
  return text;
}

/**
 * Accepts an IP address, a host name, or nothing.
 *
 * @param {string} name
 * @param {string | undefined} text
 */
export function host(name, text = '') {
  if (text !== '' && !HOST_NAME.test(text) && !URL.canParse(`http://[${text}]`)) throw new FieldError(name, say.host);
  return text;
}

/**
 * @param {string} name
 * @param {string} text
 */
export function hostAndPort(name, text) {
  if (!/^[^/@?#\s]*:\d+$/.test(text) || !URL.canParse(`tcp://${text.replace(/^:/, 'localhost:')}`)) throw new FieldError(name, say.hostAndPort);
  return text;
}

/**
 * @param {string} name
 * @param {string} text
 */
export function httpUrl(name, text) {
  if (!/^https?:\/\//i.test(text) || !URL.canParse(text)) throw new FieldError(name, say.url);
  return text;
}

/**
 * Accepts a name that can be a part of a path. Browsers remove `.` and `..` there.
 *
 * @param {string} name
 * @param {string} text
 * @param {string[]} [reserved] further names that are refused, in lower case
 */
export function objectName(name, text, reserved = []) {
  if (['.', '..', ...reserved].includes(text.toLowerCase())) throw new FieldError(name, say.reservedName);
  return text;
}
