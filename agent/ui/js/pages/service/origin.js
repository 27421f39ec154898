/** Finds out what defines an instance. An edit is only offered if that would not undo it. */

import { unless } from '../../api.js';
import { asked } from '../../asked.js';
import { say } from '../../text/services.js';
import { managerOf } from './actions.js';

/**
 * @typedef {object} InstanceOrigin
 * @property {boolean} isEditable whether an edit on this page lasts
 * @property {Child} [elsewhere] says where to make the edit instead
 */

/**
 * Returns the function that finds the origin of an instance of Consul's API.
 *
 * @param {import('../../page.js').Page} page
 * @returns {(instance: ServiceInstance) => InstanceOrigin}
 */
export function origins(page) {
  // The last argument makes the page ask again after each change of the catalog.
  const ask = asked(page, async (/** @type {string} */ id, /** @type {unknown} */ _version) => {
    const answer = await unless([404], page.answer('/v1/agent/service/', { name: id }));
    return { id, source: answer?.headers.get('x-muster-defined-by') };
  });

  return (instance) => {
    const { Node, Service } = instance;
    const tool = Service.Meta?.['muster-sync'] ? 'muster sync' : Service.Meta?.['external-source'];
    if (tool) return { isEditable: false, elsewhere: say.editAtSource(tool) };

    const manager = managerOf(page, instance);
    if (manager === 'catalog') return { isEditable: true };
    if (manager === 'other agent') return { isEditable: false, elsewhere: say.editAtAgent(Node.Node, Node.Address) };

    const { latest } = ask(Service.ID, Service);
    const source = latest?.id === Service.ID ? latest.source : undefined;
    if (source === 'file') return { isEditable: false, elsewhere: say.editInFile(Node.Node) };
    if (source === 'container') return { isEditable: false, elsewhere: say.editInContainer };
    return { isEditable: source === 'api' };
  };
}
