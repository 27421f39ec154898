/** Finds out what the user's token may change, so that pages offer only these actions. */

import { agent } from './agent.js';
import { ApiError } from './api.js';
import { redraw } from './dom.js';

/**
 * `read` and `write` are about one object. `write-prefix` is about all objects whose names have a
 * prefix, and `read-some` and `write-some` about at least one of them.
 *
 * @typedef {'read' | 'write' | 'write-prefix' | 'read-some' | 'write-some'} Access
 */

/** Number of questions that the agent accepts in one request. */
const QUESTIONS_MAX = 64;

/** The answers for one page. Each question is asked once, and again after `refresh`. */
export class Permissions {
  /** @type {Map<string, boolean | undefined>} */
  #answers = new Map();
  /** @type {PermissionQuestion[]} */
  #unasked = [];
  #ask;

  /** @param {(questions: PermissionQuestion[]) => Promise<{ Allow: boolean }[]>} ask */
  constructor(ask) {
    this.#ask = ask;
  }

  /**
   * Returns the answer; `undefined` until it has arrived.
   *
   * @param {PermissionQuestion} question
   */
  allows(question) {
    if (!agent.hasAcl) return true;
    const key = JSON.stringify(question);
    if (!this.#answers.has(key)) {
      this.#answers.set(key, undefined);
      // Wait until the page is described, so that its questions share a request.
      if (this.#unasked.push(question) === 1) queueMicrotask(() => this.#askAll());
    }
    return this.#answers.get(key);
  }

  /** Asks all questions again. The earlier answers stay in the meantime. */
  refresh() {
    this.#unasked = [...this.#answers.keys()].map((key) => JSON.parse(key));
    this.#askAll();
  }

  async #askAll() {
    const all = this.#unasked.splice(0);
    while (all.length > 0) {
      const questions = all.splice(0, QUESTIONS_MAX);
      const answers = await this.#ask(questions).catch((error) => {
        if (!(error instanceof ApiError)) throw error;
        // An unknown token may do nothing. After other errors, keep the answer, or else offer the action:
        // the agent decides when the user tries it.
        return questions.map((question) => ({ Allow: error.status !== 403 && this.#answers.get(JSON.stringify(question)) !== false }));
      });
      questions.forEach((question, i) => this.#answers.set(JSON.stringify(question), answers[i]?.Allow ?? true));
      redraw();
    }
  }
}
