/** Changes the tags, weights and metadata of an instance. */

import { askForm } from '../../components/form.js';
import { toast } from '../../components/toast.js';
import { say } from '../../text/services.js';
import { managerOf } from './actions.js';
import { labelFields, readLabels } from './fields.js';

/**
 * Registers the instance again, without changes to its other settings. The checks stay, because the
 * registration does not mention them.
 *
 * @param {import('../../page.js').Page} page
 * @param {ServiceInstance} instance
 * @param {import('../../watch.js').Watch<ServiceInstance[]>} watch
 */
export async function editInstance(page, instance, watch) {
  const { Node: { Node }, Service } = instance;
  const isDone = await askForm(page, {
    title: say.editTitle(Service.ID),
    action: say.save,
    fields: (form) => labelFields(form, Service),
    submit: async (values) => {
      const labels = readLabels(values, Service);
      if (managerOf(page, instance) === 'catalog') {
        const body = { Node, SkipNodeUpdate: true, Service: { ...Service, ...labels } };
        return page.put('/v1/catalog/register', { body });
      }
      // Read the other settings from the agent, because the catalog can be out of date.
      const known = await page.get('/v1/agent/service/', { name: Service.ID });
      const { ID, Service: Name, Kind, Address, Port, Ports, SocketPath, TaggedAddresses, EnableTagOverride, Proxy, Connect } = known;
      const body = { ID, Name, Kind, Address, Port, Ports, SocketPath, TaggedAddresses, EnableTagOverride, Proxy, Connect, ...labels };
      return page.put('/v1/agent/service/register', { body });
    },
  });
  if (isDone) {
    toast(say.saved);
    watch.refresh();
  }
}
