/**
 * The editor and the view of differences. Both are CodeMirror, which is loaded when the first one is
 * shown. Each lives in a shadow root: there, CodeMirror sets its styles without a `<style>` element,
 * which the content security policy forbids.
 */

import { skeleton } from '../components/state.js';
import { cached, h, redraw } from '../dom.js';
import { currentLanguage } from '../i18n.js';
import { loadCodeMirror } from '../routes.js';
import { phrases, say } from '../text/code.js';
import { say as common } from '../text/shell.js';
import { fileContentOf, formOf, isEqual } from './content.js';

/** @typedef {import('../vendor/codemirror.js').Editor} Editor */
/** @typedef {Omit<import('../vendor/codemirror.js').EditorSettings, 'phrases'>} EditorSettings */

/** Width from which two texts are compared side by side, in pixels. */
const SPLIT_MIN = 760;

/** @type {typeof import('../vendor/codemirror.js') | 'loading' | 'failed' | undefined} */
let library;

/**
 * An element that contains a view of CodeMirror, and ends the view when it leaves the document.
 */
class CodeElement extends HTMLElement {
  /** @type {import('../vendor/codemirror.js').View<any> | undefined} */
  #view;
  /** @type {{ create: (root: ShadowRoot, settings: any) => import('../vendor/codemirror.js').View<any> } | undefined} */
  #settings;
  #root = this.attachShadow({ mode: 'open' });
  #size = new ResizeObserver(() => requestAnimationFrame(() => this.#update()));

  /** `dom.js` writes this each time that it draws the element. @param {any} next */
  set settings(next) {
    this.#settings = next;
    if (this.#view) this.#update();
  }

  connectedCallback() {
    this.#size.observe(this);
    // Wait until the page is complete, and a dialog around the element is open.
    queueMicrotask(() => this.#update());
  }

  disconnectedCallback() {
    this.#size.disconnect();
    // An element that only moves is connected again by then.
    queueMicrotask(() => this.#update());
  }

  #update() {
    const settings = { ...this.#settings, phrases: phrases[currentLanguage()], isSplit: this.offsetWidth >= SPLIT_MIN };
    if (!this.isConnected) {
      this.#view?.destroy();
      this.#view = undefined;
    } else if (this.#view) {
      this.#view.update(settings);
    } else {
      this.#view = this.#settings?.create(this.#root, settings);
    }
  }
}
customElements.define('code-view', CodeElement);

/**
 * Describes something that needs CodeMirror, and loads it first.
 *
 * @param {(loaded: typeof import('../vendor/codemirror.js')) => Child} view
 * @returns {Child}
 */
function withLibrary(view) {
  if (!library) {
    library = 'loading';
    loadCodeMirror().then((loaded) => (library = loaded), () => (library = 'failed')).finally(redraw);
  }
  if (library === 'failed') return h('p.error', { role: 'alert' }, say.noEditor, ' ', common.cannotOpenText);
  return library === 'loading' ? skeleton() : view(library);
}

/**
 * An editor. Without `oninput`, it only shows the text.
 *
 * @param {EditorSettings} settings
 * @param {(editor: Editor) => void} [created] gets the editor, to move its cursor
 */
export function editorView(settings, created) {
  return withLibrary(({ createEditor }) => h('code-view', {
    class: settings.oninput && 'is-editable',
    settings: {
      ...settings,
      oninput: settings.oninput && ((/** @type {string} */ text) => {
        settings.oninput?.(text);
        redraw();
      }),
      create: (/** @type {ShadowRoot} */ root, /** @type {any} */ all) => {
        const editor = createEditor(root, all);
        created?.(editor);
        return editor;
      },
    },
  }));
}

/**
 * One of the two contents that are compared.
 *
 * @typedef {{ title: Child, bytes: Uint8Array<ArrayBuffer> }} Side
 */

/**
 * Prepares the view of a difference.
 *
 * @returns {(before: Side, after: Side, language: EditorSettings['language']) => Child}
 */
export function differenceView() {
  const read = cached((/** @type {Side['bytes']} */ a, /** @type {Side['bytes']} */ b) => {
    const before = fileContentOf(a);
    const after = fileContentOf(b);
    return { before: before.text, after: after.text, isSame: isEqual(a, b), formBefore: formOf(before), formAfter: formOf(after) };
  });
  return (a, b, language) => {
    const { before, after, isSame, formBefore, formAfter } = read(a.bytes, b.bytes);
    if (isSame) return h('p.muted', say.sameContent);
    if (before === undefined || after === undefined) return h('p', say.sizes(a.bytes.length, b.bytes.length));
    return h('div.difference', { role: 'group', 'aria-label': say.changes },
      before !== '' && after !== '' && formBefore !== formAfter && h('p', say.formChanges(formBefore, formAfter)),
      before === after ? h('p.muted', say.sameText) : [
        h('div.sides', h('span', h('b.critical', '− '), a.title), h('span', h('b.passing', '+ '), b.title)),
        withLibrary(({ createDifference }) =>
          h('code-view', { tabindex: 0, settings: { before, after, language, label: say.changes, create: createDifference } })),
      ]);
  };
}
