// The dialog for one change of a key. It keeps the user's input if the change is refused.

import { Task } from './api.js';
import { h } from './dom.js';
import { button, failures, input, select } from './parts.js';

/**
 * The user's input, by the labels of the fields.
 * @typedef {Record<string, string>} Inputs
 *
 * @typedef {Form & (Edit | { start: () => void })} Dialog `start` begins a change that shows its own progress.
 *
 * @typedef {object} Form
 * @property {string} title
 * @property {string} verb The text of the button that makes the change.
 * @property {boolean} [isDestructive]
 * @property {Inputs} [inputs] The first values of the fields.
 * @property {(inputs: Inputs) => Child} content
 *
 * @typedef {object} Edit
 * @property {(inputs: Inputs) => object} request The parameters of the request `edit`.
 * @property {(key: KeyName) => void} done
 */

const task = new Task();
/** @type {Dialog | null} */
let dialog = null;
/** @type {Inputs} */
let inputs = {};

/** @param {Dialog} chosen */
export function open(chosen) {
  task.stop();
  [dialog, inputs] = [chosen, { ...chosen.inputs }];
}

/** Closing through the element gives the focus back. */
export function close() {
  document.querySelector('dialog')?.close();
  dialog = null;
}

/** @param {Dialog} dialog */
function submit(dialog) {
  if (task.isBusy) return;
  if ('start' in dialog) {
    close();
    dialog.start();
    return;
  }
  const { request, done, isDestructive } = dialog;
  task.run('edit', { ...request(inputs), confirmed: isDestructive }, (key) => {
    close();
    done(key);
  });
}

export function render() {
  const shown = dialog;
  if (!shown) return null;
  /** @type {Attributes} */
  const attributes = {
    key: shown,
    'aria-label': shown.title,
    oncancel: () => {
      dialog = null;
    },
    onsubmit: (event) => {
      event.preventDefault();
      submit(shown);
    },
  };
  return h(
    'dialog.card',
    attributes,
    h(
      'form',
      h('h2', shown.title),
      shown.content(inputs),
      failures(task),
      h(
        'div.tools',
        button('Cancel', close),
        h(
          'button.main',
          { class: shown.isDestructive && 'danger', 'aria-busy': String(task.isBusy) },
          shown.verb,
        ),
      ),
    ),
  );
}

/** @param {string} label */
const setter = (label) => (/** @type {string} */ value) => {
  inputs[label] = value;
};

/**
 * A field with one line.
 * @param {string} label
 * @param {Attributes} [attributes]
 */
export function line(label, attributes) {
  return h(
    'label.field',
    label,
    input(label, inputs[label] ?? '', setter(label), { placeholder: false, ...attributes }),
  );
}

/**
 * @param {string} label
 * @param {Attributes} [attributes]
 */
export function lines(label, attributes) {
  const value = inputs[label] ?? '';
  return h(
    'label.field',
    label,
    h('textarea', {
      'aria-label': label,
      rows: 7,
      spellcheck: 'false',
      value,
      oninput: ({ target }) => setter(label)(target.value),
      ...attributes,
    }),
  );
}

/**
 * @param {string} label
 * @param {string[]} choices
 */
export function choice(label, choices) {
  inputs[label] ??= choices[0];
  return h(
    'label.field',
    label,
    select(
      label,
      choices.map((text) => [text, text]),
      inputs[label],
      setter(label),
    ),
  );
}
