/**
 * Says in words what policies allow. The API's list of policies does not contain their rules. So
 * the rules of a policy are read when the policy is drawn for the first time.
 */

import { cached, redraw } from '../../../dom.js';
import { currentLanguage } from '../../../i18n.js';
import { readPolicy } from '../rules/read.js';
import { summary } from '../rules/summary.js';

/** Number of policies that are read at the same time. A browser has six connections to an agent. */
const PARALLEL = 3;

/**
 * @param {import('../../../page.js').Page} page
 * @param {import('../../../watch.js').Watch<AclPolicy[]>} policies all policies, without rules
 * @returns {(id: string) => string[] | undefined} `undefined` until the rules are known
 */
export function policyWords(page, policies) {
  const hashes = cached((/** @type {AclPolicy[]} */ all) => new Map(all.map(({ ID, Hash }) => [ID, Hash])));
  /**
   * By id and hash, so that changed rules are read again.
   *
   * @type {Map<string, (language: string) => string[] | undefined>}
   */
  const known = new Map();
  const queues = Array.from({ length: PARALLEL }, () => Promise.resolve());

  /**
   * @param {string} id
   * @param {string} key
   */
  async function read(id, key) {
    try {
      const { rules, homes } = await readPolicy(await page.get('/v1/acl/policy/', { name: id }));
      known.set(key, cached(() => rules && summary(rules, homes)));
      redraw();
    } catch {
      // Ignore the error, and show only the name of the policy. The policy's page explains the
      // error.
    }
  }

  return (id) => {
    if (!policies.answer) return undefined;
    const key = `${id} ${hashes(policies.answer.data).get(id)}`;
    if (!known.has(key)) {
      const queue = known.size % PARALLEL;
      known.set(key, () => undefined);
      queues[queue] = Promise.resolve(queues[queue]).then(() => read(id, key));
    }
    return known.get(key)?.(currentLanguage());
  };
}
