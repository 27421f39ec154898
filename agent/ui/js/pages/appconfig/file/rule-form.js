/** Creates or changes a grey rule: which clients it selects, and which content they get. */

import { ApiError } from '../../../api.js';
import { encode } from '../../../code/bytes.js';
import { bytesOf, fileContentOf, isEqual } from '../../../code/content.js';
import { contentField } from '../../../code/field.js';
import { askEdit, sendChecked, versionOf } from '../../../components/edit.js';
import { FieldError, askForm, checkbox, field, isTouched } from '../../../components/form.js';
import { icon } from '../../../components/icon.js';
import { notice } from '../../../components/state.js';
import { h } from '../../../dom.js';
import { addressesOf, itemsOf } from '../../../lists.js';
import { once } from '../../../once.js';
import { say } from '../../../text/appconfig.js';
import { say as grey } from '../../../text/grey.js';
import { withFile } from '../address.js';
import { authorName } from '../labels.js';
import { about, explained, readDraft, readDraftState, readFile, readNewest, readRelease, readVersion } from '../store.js';
import { pickClients } from './client-picker.js';
import { Edit } from './edits.js';

/** An example for each part of a condition. */
const EXAMPLES = { Percent: '5', Labels: 'canary=true, zone=a|b', Addresses: '10.1.0.0/16', Apps: 'checkout', Nodes: 'web-1' };
const PARTS = /** @type {(keyof GreyCondition)[]} */ (Object.keys(EXAMPLES));

/**
 * Returns the parts of a condition as the form shows them.
 *
 * @param {GreyCondition} condition
 * @returns {Record<keyof GreyCondition, string>}
 */
export function textsOf({ Percent, Labels = {}, Addresses = [], Apps = [], Nodes = [] }) {
  return {
    Percent: String(Percent ?? ''),
    Labels: Object.entries(Labels).map(([label, values]) => `${label}=${values.join('|')}`).join(', '),
    Addresses: Addresses.join(', '),
    Apps: Apps.join(', '),
    Nodes: Nodes.join(', '),
  };
}

/**
 * A rule as the form shows it.
 *
 * @typedef {Pick<GreyRule, 'Match' | 'Priority' | 'Comment'> & { content: Content | undefined, release: number }} EditedRule
 */

/** @typedef {import('../../../code/content.js').Content} Content */

/**
 * @param {import('../file.js').FileContext} context
 * @param {AppFile} file
 * @param {GreyRule} [rule] the rule to change
 */
export async function askRule(context, file, rule) {
  await (rule ? changeRule(context, file, rule.ID) : createRule(context, file));
  context.page.refresh();
}

/**
 * @param {import('../file.js').FileContext} context
 * @param {AppFile} file
 */
async function createRule(context, file) {
  const { page, cover } = context;
  // A new rule begins with what the editor shows.
  const { draft, proposal } = await readDraftState(page, file);
  const stored = async () => (proposal?.Delete || cover(file, draft?.Secret) ? readRelease(page, file, file.Release) : (await readNewest(page, file)).content);
  const content = new Edit(context).version?.content ?? await stored();
  const known = { Match: [{}], Priority: 0, Comment: '', content, release: 0 };
  const parts = ruleParts(context, file, known);

  await askForm(page, {
    title: withFile(grey.create, file),
    action: grey.start,
    isChanged: parts.isChanged,
    fields: (form) => [draft?.Secret && !file.Secret && notice(grey.secretLikeDraft), parts.fields(form, known)],
    submit: (values) => {
      const wanted = parts.read(values, known);
      return once(wanted, {
        before: async () => await readFile(page, file) ?? file,
        // While the first attempt may still be on its way, the condition lets only one of the two succeed.
        send: (before) => sendChecked(() => readVersion(page, file), async (now, condition) => {
          if (!await hasNewRule(page, before, now ?? before, wanted.Priority, parts.content(known))) await parts.send(values, known, condition);
          return true;
        }),
        find: async (before) => hasNewRule(page, before, await readFile(page, file) ?? before, wanted.Priority, parts.content(known)),
      });
    },
  });
}

/**
 * Whether a file has got a rule with this priority and content.
 *
 * @param {import('../../../page.js').Page} page
 * @param {AppFile} before
 * @param {AppFile} now
 * @param {number} priority
 * @param {Content | undefined} content
 */
async function hasNewRule(page, before, { Rules }, priority, content) {
  const added = Rules.filter(({ ID, Priority }) => Priority === priority && !before.Rules.some((rule) => rule.ID === ID));
  const contents = await Promise.all(added.map(({ Release }) => readRelease(page, before, Release)));
  return contents.some(({ bytes }) => content && isEqual(bytes, bytesOf(content)));
}

/**
 * @param {import('../file.js').FileContext} context
 * @param {AppFile} file
 * @param {string} id
 */
async function changeRule(context, file, id) {
  const { page, cover } = context;
  /** @type {ReturnType<typeof ruleParts> | undefined} */
  let parts;
  const partsFor = (/** @type {EditedRule} */ known) => (parts ??= ruleParts(context, file, known));
  const readRule = versionOf(page, '/v1/appconfig/file/', about(file, { meta: true }), ({ Rules }) => Rules.find(({ ID }) => ID === id));
  let firstRelease = 0;

  /** @returns {Promise<import('../../../components/edit.js').Version<EditedRule>>} */
  async function read() {
    const { value, condition } = await readRule();
    if (!value) return { value, condition };
    const { Match, Priority, Comment, Release, Secret } = value;
    const content = cover(file, Secret) ? undefined : await readRelease(page, file, Release);
    // Only a new content has an author.
    firstRelease ||= Release;
    const history = Release === firstRelease ? [] : await page.get('/v1/appconfig/history/', about(file));
    const author = authorName(history.find((one) => one.Release === Release)?.Author);
    return { value: { Match, Priority, Comment: Comment.trim(), content, release: Release }, condition, author };
  }

  await askEdit(page, read, {
    title: withFile(grey.changeTitle(id), file),
    shownPart: ({ content, release, ...rest }) => ({ ...rest, Content: content?.text ?? release }),
    isChanged: (form) => parts?.isChanged(form) ?? false,
    fields: (form, known) => partsFor(known).fields(form, known),
    submit: (values, write, known) => write(
      (current, condition) => partsFor(current).send(values, current, { ...condition, rule: id }),
      partsFor(known).read(values, known)),
  });
}

/**
 * Prepares the fields of a rule, and the request that stores them.
 *
 * @param {import('../file.js').FileContext} context
 * @param {AppFile} file
 * @param {EditedRule} first
 */
function ruleParts(context, file, first) {
  const { page } = context;
  const editor = contentField(page);
  /** What the user has typed or loaded. @type {Content | undefined} */
  let typed;
  let conditions = first.Match.map((known, id) => ({ id, known }));
  let lastId = conditions.length;
  let shownMatch = first.Match;
  let hasOwnConditions = false;
  let hasProblems = false;

  /** @param {number} id of the condition */
  const pickButton = (id) => h('button.quiet.link', {
    type: 'button',
    onclick: ({ currentTarget }) => {
      hasOwnConditions = true;
      return pickClients(context, /** @type {HTMLInputElement} */ (currentTarget.form?.elements.namedItem(`Addresses-${id}`)));
    },
  }, `${grey.pick}…`);

  /** @param {typeof conditions} next */
  function setConditions(next) {
    conditions = next;
    hasOwnConditions = true;
  }

  /**
   * @param {import('../../../components/form.js').Form} form
   * @param {typeof conditions[number]} condition
   * @param {number} position
   */
  const conditionFields = (form, { id, known }, position) => h('fieldset.condition', { key: id, oninput: () => (hasOwnConditions = true) },
    h('legend', position === 0 ? grey.firstCondition : grey.otherCondition),
    PARTS.map((part) => field(form, {
      name: `${part}-${id}`, label: grey[part], value: textsOf(known)[part], placeholder: grey.example(EXAMPLES[part]), isCode: true, hint: part === 'Addresses' && pickButton(id),
    })),
    conditions.length > 1 && h('button.quiet.square', {
      type: 'button', 'aria-label': grey.removeCondition, title: grey.removeCondition, onclick: () => setConditions(conditions.filter((one) => one.id !== id)),
    }, icon('close')));

  /**
   * Returns the rule as the form has it.
   *
   * @param {Record<string, string>} values
   * @param {EditedRule} known
   */
  function read(values, known) {
    const Priority = Number(values.priority);
    if (!Number.isInteger(Priority) || Math.abs(Priority) >= 2 ** 31) throw new FieldError('priority', say.notANumber);
    const Match = conditions.map((one) => conditionOf(values, one.id, one.known));
    return { Match, Priority, Comment: values.comment, Content: (typed ?? known.content)?.text };
  }

  return {
    read,
    content: (/** @type {EditedRule} */ known) => typed ?? known.content,
    isChanged: (/** @type {import('../../../components/form.js').Form} */ form) => typed !== undefined || hasOwnConditions || isTouched(form),

    /**
     * @param {import('../../../components/form.js').Form} form
     * @param {EditedRule} known
     */
    fields(form, known) {
      if (known.Match !== shownMatch && !hasOwnConditions) {
        shownMatch = known.Match;
        conditions = known.Match.map((one) => ({ id: lastId += 1, known: one }));
      }

      const content = typed ?? known.content;
      return [
        h('div.conditions',
          conditions.map((condition, i) => conditionFields(form, condition, i)),
          h('button.quiet.link', { key: 'add', type: 'button', onclick: () => setConditions([...conditions, { id: lastId += 1, known: {} }]) }, icon('plus'), grey.addCondition)),
        content && h('div.editor', editor({
          content,
          format: file.Format,
          label: grey.content,
          start: h('strong', grey.content),
          origin: known.release,
          onchange: {
            text: (text) => (typed = { ...typed ?? content, text }),
            file: async (chosen) => (typed = { ...fileContentOf(new Uint8Array(await chosen.arrayBuffer())), isSecret: Boolean(content.isSecret) }),
          },
        })),
        field(form, { name: 'comment', label: say.comment, value: known.Comment, class: 'half' }),
        field(form, { name: 'priority', label: grey.priority, value: known.Priority, hint: grey.priorityHint, type: 'number', class: 'half' }),
        hasProblems && checkbox({ name: 'force', label: say.force }),
      ];
    },

    /**
     * @param {Record<string, string>} values
     * @param {EditedRule} known
     * @param {import('../../../api.js').Options['query']} query
     */
    async send(values, known, query) {
      const { Match, Priority } = read(values, known);
      const content = typed ?? (known.release === 0 ? known.content : undefined);
      if (content?.isSecret && known.release === 0) await requireSecret(page, file);

      // The servers keep the comment if the new one is empty.
      const Comment = values.comment || (known.Comment && ' ');
      const body = { Match, Priority, Comment, ContentBase64: content && encode(bytesOf(content)) };
      try {
        await explained(page.put('/v1/appconfig/grey/', { ...about(file, { ...query, force: values.force ? true : undefined }), body }));
      } catch (error) {
        hasProblems ||= error instanceof ApiError && error.status === 422;
        throw error;
      }
    },
  };
}

/**
 * Fails unless the servers will encrypt a new rule. They do while the file or its draft is secret.
 *
 * @param {import('../../../page.js').Page} page
 * @param {FileName} name
 */
async function requireSecret(page, name) {
  const file = await readFile(page, name);
  if (file && !file.Secret && !(await readDraft(page, file))?.Secret) throw new ApiError(409, grey.secretGone);
}

/**
 * Reads a condition from the form.
 *
 * @param {Record<string, string>} values
 * @param {number} id
 * @param {GreyCondition} known its unchanged parts are kept, because their values may contain commas
 * @returns {GreyCondition}
 */
function conditionOf(values, id, known) {
  const parts = PARTS.flatMap((part) => {
    const name = `${part}-${id}`;
    const text = values[name] ?? '';
    if (text === '') return [];
    return [[part, text === textsOf(known)[part] ? known[part] : partOf(part, name, text)]];
  });
  if (parts.length === 0) throw new FieldError(`Percent-${id}`, grey.emptyCondition);
  return Object.fromEntries(parts);
}

/**
 * @param {keyof GreyCondition} part
 * @param {string} name of its field
 * @param {string} text
 */
function partOf(part, name, text) {
  if (part === 'Percent') {
    const percent = Number(text.normalize('NFKC').replace(/\s*%$/, ''));
    if (!(percent >= 0 && percent <= 100)) throw new FieldError(name, grey.percentRange);
    return percent;
  }
  if (part === 'Addresses') return addressesOf(text);
  if (part !== 'Labels') return itemsOf(text);
  /** @type {Map<string, string[]>} */
  const labels = new Map();
  for (const item of itemsOf(text)) {
    const [, label, allowed] = /^([^=]+?)\s*=(.+)$/.exec(item) ?? [];
    if (!label || !allowed) throw new FieldError(name, grey.labelsForm);
    labels.set(label, [...labels.get(label) ?? [], ...itemsOf(allowed, '|')]);
  }
  return Object.fromEntries(labels);
}
