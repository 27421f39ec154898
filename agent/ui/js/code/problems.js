/** Mistakes in the syntax of files and values. The UI has no parsers of its own. */

import { post } from '../api.js';
import { translated } from '../text/reported.js';
import { bytesOf } from './content.js';

/**
 * Asks the agent for the mistakes in a content.
 *
 * @param {import('./content.js').Content} content
 * @param {import('./format.js').Format} format
 * @returns {Promise<Problem[]>}
 */
export async function findProblems(content, format) {
  if (format === 'text' || content.text?.trim() === '') return [];
  const { data } = await post('/v1/appconfig/check', { query: { format }, body: new Blob([bytesOf(content)]) });
  return data.Problems.map((problem) => ({ ...problem, Text: translated(problem.Text) }));
}
