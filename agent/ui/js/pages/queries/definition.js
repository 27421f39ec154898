/** Reads the definition of a prepared query from the fields of its form. */

import { FieldError } from '../../components/form.js';
import { duration } from '../../input.js';
import { itemsOf } from '../../lists.js';
import { say } from '../../text/queries.js';
import { datacentersOf } from './explained.js';

/** What the API returns instead of a token that the reader may not see. */
export const HIDDEN = '<hidden>';

/** @type {QueryDefinition} */
export const newQuery = {
  Name: '',
  Session: '',
  Token: '',
  Template: { Type: '', Regexp: '', RemoveEmptyTags: false },
  Service: {
    Service: '',
    Failover: { NearestN: 0, Datacenters: null, Targets: null },
    OnlyPassing: false,
    IgnoreCheckIDs: null,
    Near: '',
    Tags: null,
    NodeMeta: null,
    ServiceMeta: null,
    Connect: false,
  },
  DNS: { TTL: '' },
};

/**
 * Returns the definition that the user has entered. Fields that the form does not show keep their
 * values. Lists that the user has not changed are not read from the form, because their entries may
 * contain line breaks.
 *
 * @param {Record<string, string>} values
 * @param {QueryDefinition} before
 * @returns {QueryDefinition}
 */
export function readDefinition(values, before) {
  const { Service } = before;
  const { kind = '', name = '', regexp = '', service = '', near = '', node = '', ttl = '' } = values;
  const isTemplate = kind !== '';
  const hasMore = values.session !== undefined;
  return {
    ...before,
    Name: name,
    Template: {
      Type: isTemplate ? 'name_prefix_match' : '',
      Regexp: isTemplate ? regexp : '',
      RemoveEmptyTags: isTemplate && values.removeEmptyTags !== undefined,
    },
    Service: {
      ...Service,
      Service: service,
      Tags: listIn(values.tags, Service.Tags),
      OnlyPassing: values.onlyPassing !== undefined,
      Near: near === 'node' ? node : near,
      Failover: readFailover(values, Service.Failover),
      IgnoreCheckIDs: listIn(values.ignored, Service.IgnoreCheckIDs),
      NodeMeta: metaIn('nodeMeta', values.nodeMeta, Service.NodeMeta),
      ServiceMeta: metaIn('serviceMeta', values.serviceMeta, Service.ServiceMeta),
      Connect: hasMore ? values.connect !== undefined : Service.Connect,
    },
    DNS: { TTL: duration('ttl', ttl) },
    Session: values.session ?? before.Session,
    Token: values.token ?? before.Token,
  };
}

/**
 * @param {Record<string, string>} values
 * @param {QueryFailover} before
 * @returns {QueryFailover}
 */
function readFailover({ nearest = '', datacenters = '' }, before) {
  const NearestN = Number(nearest);
  if (!Number.isSafeInteger(NearestN) || NearestN < 0) throw new FieldError('nearest', say.numberWrong);
  const isSame = NearestN === before.NearestN && datacenters === datacentersOf(before).join('\n');
  return isSame ? before : { NearestN, Datacenters: itemsOf(datacenters, /[\s,]/), Targets: null };
}

/** @param {Record<string, string> | null} meta */
export function metaText(meta) {
  return Object.entries(meta ?? {}).map(([key, value]) => `${key}=${value}`).join('\n');
}

/**
 * @param {string | undefined} text `undefined` if the field was not shown
 * @param {string[] | null} before
 */
function listIn(text, before) {
  return text === undefined || text === (before ?? []).join('\n') ? before : lines(text);
}

/**
 * @param {string} field
 * @param {string | undefined} text `undefined` if the field was not shown
 * @param {Record<string, string> | null} before
 */
function metaIn(field, text, before) {
  if (text === undefined || text === metaText(before)) return before;
  return Object.fromEntries(lines(text).map((line) => {
    const at = line.indexOf('=');
    if (at < 1) throw new FieldError(field, say.pairWrong(line));
    return [line.slice(0, at).trim(), line.slice(at + 1).trim()];
  }));
}

/** @param {string} text */
function lines(text) {
  return text.split('\n').map((line) => line.trim()).filter(Boolean);
}
