/** Registers an instance of a service, on the node of our agent or on a machine without an agent. */

import { agent } from '../../agent.js';
import { unless } from '../../api.js';
import { createNew } from '../../components/edit.js';
import { FieldError, askForm, choice, field } from '../../components/form.js';
import { toast } from '../../components/toast.js';
import { h, redraw } from '../../dom.js';
import { duration, host, hostAndPort, httpUrl, objectName } from '../../input.js';
import { say } from '../../text/services.js';
import { say as common } from '../../text/shell.js';
import { secret } from '../../token.js';
import { agentVersion, catalogVersion } from './edit.js';
import { labelFields, noLabels, readLabels, readNumber } from './fields.js';
import { SERVERS } from './instance.js';

/** The checks that the form offers, with an example of their target. */
const CHECKS = /** @type {const} */ ({
  HTTP: 'http://127.0.0.1:8080/health',
  TCP: '127.0.0.1:8080',
  GRPC: '127.0.0.1:8080',
});

/**
 * @param {import('../../page.js').Page} page
 * @param {string} [service] name of the service, if the page is about one
 */
export async function registerService(page, service = '') {
  // The API of an agent registers services only on its own node.
  let place = page.isLocal ? 'agent' : 'machine';
  let check = '';
  let name = '';

  /** @param {import('../../components/form.js').Form} form */
  const fields = (form) => [
    page.isLocal && choice(form, {
      name: 'place',
      label: say.place,
      value: place,
      choices: { agent: say.thisNode(agent.node), machine: say.otherMachine },
      hint: place === 'agent' ? say.thisNodeHint : say.otherMachineHint,
      onchange: (value) => (place = value),
    }),
    place === 'machine' && [
      field(form, { name: 'node', label: say.nodeName, required: true, isCode: true, class: 'half' }),
      field(form, { name: 'nodeAddress', label: say.nodeAddress, required: true, isCode: true, class: 'half' }),
    ],
    field(form, { name: 'name', label: say.name, value: service, required: true, isCode: true, class: 'half' }),
    field(form, { name: 'id', label: say.id, hint: say.idHint, isCode: true, class: 'half' }),
    field(form, { name: 'address', label: say.address, hint: say.addressHint, isCode: true, class: 'half' }),
    field(form, { name: 'port', label: say.port, type: 'number', class: 'half' }),
    labelFields(form, noLabels),
    place === 'agent' && checkFields(form),
  ];

  /** @param {import('../../components/form.js').Form} form */
  const checkFields = (form) => [
    choice(form, {
      name: 'check',
      label: say.check,
      value: check,
      choices: { '': common.none, HTTP: 'HTTP', TCP: 'TCP', GRPC: 'gRPC', TTL: say.ttlKind },
      onchange: (value) => (check = value),
    }),
    check in CHECKS && [
      field(form, { name: 'target', label: say.target, placeholder: CHECKS[/** @type {keyof typeof CHECKS} */ (check)], required: true, isCode: true, class: 'half' }),
      field(form, { name: 'interval', label: say.interval, value: '10s', required: true, isCode: true, class: 'half' }),
    ],
    check === 'TTL' && field(form, { name: 'ttl', label: say.ttl, value: '30s', hint: say.ttlHint, required: true, isCode: true }),
    secret() && h('p.hint', say.tokenHint),
  ];

  /** @param {Record<string, string>} values */
  const submit = async (values) => {
    const { id, port = '' } = values;
    const Name = objectName('name', values.name ?? '', [SERVERS]);
    const ID = objectName('id', id || Name, [SERVERS]);
    const Address = host('address', values.address);
    const Port = port === '' ? 0 : readNumber('port', port, 0, say.portRange);
    const labels = readLabels(values, noLabels);
    const taken = new FieldError('id', say.idInUse(ID));
    name = Name;
    if (place === 'agent') {
      const body = { ID, Name, Address, Port, ...labels, Check: checkOf(values) };
      await createNew(agentVersion(page, ID), taken, body, (query) => page.put('/v1/agent/service/register', { query, body }));
      return;
    }

    const Node = objectName('node', values.node ?? '');
    const nodeAddress = host('nodeAddress', values.nodeAddress);
    const known = await unless([404], page.get('/v1/internal/ui/node/', { name: Node }));
    // Refuse a node with an agent, because the agent would remove a service that it does not know.
    if (known?.Checks.some(({ CheckID }) => CheckID === 'serfHealth')) throw new FieldError('node', say.hasAgent);
    if (known && known.Address !== nodeAddress) throw new FieldError('nodeAddress', say.otherAddress(known.Address));
    // With `SkipNodeUpdate`, an existing node stays as it is.
    const body = { Node, Address: nodeAddress, SkipNodeUpdate: true, Service: { ID, Service: Name, Address, Port, ...labels } };
    await createNew(catalogVersion(page, Node, ID), taken, body.Service, (query) => page.put('/v1/catalog/register', { query, body }));
  };

  const title = service ? say.registerInstance : say.register;
  if (await askForm(page, { title, action: title, fields, submit })) {
    toast(say.registered(name));
    await page.open('services', name);
    redraw();
  }
}

/**
 * @param {Record<string, string>} values
 * @returns {CheckDefinition | undefined}
 */
function checkOf({ check = '', target = '', interval, ttl }) {
  if (check === '') return undefined;
  if (check === 'TTL') return { TTL: positiveDuration('ttl', ttl) };

  // The target of a gRPC check can end with the name of a service.
  if (check === 'HTTP') httpUrl('target', target);
  else hostAndPort('target', check === 'GRPC' ? target.replace(/(:\d+)\/.*/, '$1') : target);
  return { [check]: target, Interval: positiveDuration('interval', interval) };
}

/**
 * The agent takes a duration of 0 for a missing one, and would register no check.
 *
 * @param {string} name of the field
 * @param {string} [text]
 */
function positiveDuration(name, text) {
  if (!/[1-9]/.test(duration(name, text))) throw new FieldError(name, say.aboveZero);
  return text;
}
