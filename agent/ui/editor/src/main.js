/** Everything that the web UI uses of CodeMirror. */

export { createDifference } from './difference.js';
export { createEditor } from './editor.js';
