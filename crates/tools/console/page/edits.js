// The changes of keys. Each describes its dialog and its request.

import { escape } from './bytes.js';
import { h } from './dom.js';
import * as editor from './editor.js';
import { choice, line, lines } from './editor.js';
import { shortened } from './format.js';
import { escapedInput, inputsFor, notationFields, valueField } from './notation.js';
import { button } from './parts.js';

/** @typedef {import('./editor.js').Inputs} Inputs */

/**
 * The names of the inputs of a new element, by the type of its key. The first type is the default for new keys.
 * @type {Record<string, string[]>}
 */
const PARTS = {
  string: ['Value'],
  hash: ['Field', 'Value'],
  list: ['Value'],
  set: ['Member'],
  zset: ['Member', 'Score'],
  stream: ['Field', 'Value'],
};
/** @type {Record<string, number>} */
const UNIT_SECONDS = { seconds: 1, minutes: 60, hours: 3600, days: 86_400 };
/** The longest time to live that the console accepts. */
const EXPIRY_SECONDS_MAX = 2 ** 32 - 1;
/** The number of pairs that the dialog offers for an entry of a stream. */
const PAIRS_MAX = 32;
const JSON_TYPE = 'JSON';
/** The field for a new document. It has its own name, because the notation does not apply to it. */
const JSON_TEXT = 'Document';
const QUOTES = h('p.muted.small', 'The value is JSON, so a string needs its quotes.');

/** @param {string} type */
export const hasElements = (type) => type !== 'string' && Object.hasOwn(PARTS, type);

/**
 * @param {Overview} overview
 * @param {number} database
 * @param {(key: KeyName) => void} done
 */
export function create({ form, nodes }, database, done) {
  const primaries = nodes.filter((node) => node.role === 'primary').map((node) => node.address);
  editor.open({
    title: `New key in database ${database}`,
    verb: 'Create',
    content: (inputs) => [
      line('Name', { required: true }),
      h(
        'div.pair',
        choice('Type', [...Object.keys(PARTS), JSON_TYPE]),
        form === 'sentinel' && choice('Primary', primaries),
      ),
      elementFields(inputs.Type, inputs, ['Name']),
      expiryFields(inputs, { placeholder: 'never' }),
    ],
    request: (inputs) => ({
      action: 'create',
      name: escapedInput(inputs, 'Name'),
      node: inputs.Primary,
      database,
      new: element(inputs.Type, inputs),
      seconds: secondsOf(inputs),
    }),
    done,
  });
}

/** The changes of the open key. */
export class Edits {
  /**
   * @param {OpenKey} key
   * @param {() => void} changed
   * @param {() => void} deleted
   */
  constructor(key, changed, deleted) {
    this.key = key;
    this.name = shortened(key.name) + (key.target.database > 0 ? ` in database ${key.target.database}` : '');
    this.changed = changed;
    this.deleted = deleted;
  }

  /** @param {string} type */
  add(type) {
    editor.open({
      title: `Add to ${this.name}`,
      verb: 'Add',
      content: (inputs) => [
        elementFields(type, inputs),
        type === 'list' && choice('Place', ['tail', 'head']),
      ],
      request: (inputs) => ({ ...this.key.target, action: 'add', new: element(type, inputs) }),
      done: this.changed,
    });
  }

  /**
   * @param {Shown} shown
   * @param {string} value The present text of the part that can change.
   */
  replace(shown, value) {
    const label = PARTS[shown.type].at(-1) ?? '';
    editor.open({
      title: `Edit ${this.name}`,
      verb: 'Save',
      inputs: inputsFor(label, value),
      content: (inputs) => [
        ['hash', 'list', 'zset'].includes(shown.type) && h('p', nameOf(shown)),
        field(label, inputs, [label]),
        label !== 'Score' && notationFields(inputs, [label]),
      ],
      request: (inputs) => ({
        ...this.key.target,
        action: 'replace',
        shown,
        value: escapedInput(inputs, label),
      }),
      done: this.changed,
    });
  }

  /**
   * @param {Shown} shown
   * @param {boolean} isLast Whether the key ends with this element.
   */
  remove(shown, isLast) {
    editor.open({
      title: `Remove from ${this.name}`,
      verb: 'Remove',
      isDestructive: true,
      content: () => [h('p', nameOf(shown)), warning(isLast)],
      request: () => ({ ...this.key.target, action: 'remove', shown }),
      done: isLast ? this.deleted : this.changed,
    });
  }

  /** @param {JsonPlace} place An object or an array. */
  addNode(place) {
    const hasNames = place.node.kind === 'object';
    editor.open({
      title: `Add to ${this.name}`,
      verb: 'Add',
      content: () => [h('p', h('code', place.title)), hasNames && line('Name'), lines('Value'), QUOTES],
      request: ({ Name: name = '', Value: text = '' }) =>
        this.#nodeRequest(place, { kind: 'add', name: hasNames ? name : null, text }),
      done: this.changed,
    });
  }

  /** @param {JsonPlace} place */
  replaceNode(place) {
    editor.open({
      title: `Edit ${this.name}`,
      verb: 'Save',
      inputs: { Value: place.node.text ?? '' },
      content: () => [h('p', h('code', place.title)), lines('Value'), QUOTES],
      request: ({ Value: text }) => this.#nodeRequest(place, { kind: 'replace', text }),
      done: this.changed,
    });
  }

  /** @param {JsonPlace} place */
  removeNode(place) {
    editor.open({
      title: `Remove from ${this.name}`,
      verb: 'Remove',
      isDestructive: true,
      content: () => [h('p', h('code', place.title)), warning(place.isLast)],
      request: () => this.#nodeRequest(place, { kind: 'remove' }),
      done: place.isLast ? this.deleted : this.changed,
    });
  }

  /**
   * @param {JsonPlace} place
   * @param {object} change
   */
  #nodeRequest({ path, node }, change) {
    return { ...this.key.target, action: 'node', path, shown: node, change };
  }

  /** @param {(key: KeyName) => void} done */
  rename(done) {
    // The page shows only the start of a long name.
    const bytes = Uint8Array.from(this.key.target.id?.match(/../g) ?? [], (digits) => parseInt(digits, 16));
    editor.open({
      title: `Rename ${this.name}`,
      verb: 'Rename the key',
      inputs: inputsFor('Name', escape(bytes, false)),
      content: (inputs) => [
        h('p', 'The key keeps its value and its expiry. No other key is replaced.'),
        line('Name', { required: true }),
        notationFields(inputs, ['Name']),
      ],
      request: (inputs) => ({ ...this.key.target, action: 'rename', to: escapedInput(inputs, 'Name') }),
      done,
    });
  }

  expire() {
    editor.open({
      title: `Expiry of ${this.name}`,
      verb: 'Save',
      content: (inputs) => [
        expiryFields(inputs, { required: true }),
        h('p.muted.small', 'The server deletes the key after this time.'),
      ],
      request: (inputs) => ({ ...this.key.target, action: 'expire', seconds: secondsOf(inputs) }),
      done: this.changed,
    });
  }

  persist() {
    editor.open({
      title: `Remove the expiry of ${this.name}`,
      verb: 'Keep the key',
      content: () => h('p', 'The key then stays until it is deleted.'),
      request: () => ({ ...this.key.target, action: 'persist' }),
      done: this.changed,
    });
  }

  delete() {
    editor.open({
      title: `Delete ${this.name}`,
      verb: 'Delete the key',
      isDestructive: true,
      content: () => h('p', 'This deletes the key with its whole value, and cannot be undone.'),
      request: () => ({ ...this.key.target, action: 'delete' }),
      done: this.deleted,
    });
  }
}

/**
 * Describes a row of a value for a request.
 * @param {string} type
 * @param {string[]} cells
 * @returns {Shown}
 */
export function shownRow(type, [first, second, third]) {
  if (type === 'hash') return { type, field: first, value: second };
  if (type === 'list') return { type, index: Number(first), value: second };
  if (type === 'zset') return { type, member: second, score: third };
  return type === 'set' ? { type, member: first } : { type, id: first };
}

/** @param {boolean} isLast Whether the key ends with the removed element. */
function warning(isLast) {
  return h('p', isLast && 'The key has no other element, and is deleted too. ', 'This cannot be undone.');
}

/** @param {Shown} shown */
function nameOf({ field, index, member, id }) {
  const kind = field != null ? 'Field' : index != null ? 'Index' : member != null ? 'Member' : 'Entry';
  return [`${kind} `, h('code', field ?? index ?? member ?? id)];
}

/**
 * @param {string} label
 * @param {Inputs} inputs
 * @param {string[]} labels The fields of the dialog that hold bytes.
 */
function field(label, inputs, labels) {
  return label === 'Value' ? valueField(inputs, labels) : line(label, { required: label === 'Score' });
}

/**
 * The numbers of the pairs of a new entry of a stream, from 1.
 * @param {Inputs} inputs
 */
const pairsOf = (inputs) => Array.from({ length: Number(inputs.pairs ?? 1) }, (_, index) => index + 1);

/**
 * @param {string} type
 * @param {Inputs} inputs
 * @param {string[]} others The other fields of the dialog that hold bytes.
 */
function elementFields(type, inputs, others = []) {
  if (type === JSON_TYPE) return [lines(JSON_TEXT), QUOTES, notationFields(inputs, others)];
  if (type !== 'stream') {
    const labels = [...others, ...PARTS[type]];
    return [PARTS[type].map((label) => field(label, inputs, labels)), notationFields(inputs, labels)];
  }
  const pairs = pairsOf(inputs);
  /** @param {number} length */
  const resize = (length) => () => {
    inputs.pairs = String(length);
  };
  return [
    pairs.map((number) =>
      h('div.pair', line(`Field ${number}`, { required: true }), line(`Value ${number}`)),
    ),
    h(
      'div.tools',
      button('More fields', resize(pairs.length + 1), { disabled: pairs.length === PAIRS_MAX }),
      button('Fewer fields', resize(pairs.length - 1), { disabled: pairs.length === 1 }),
    ),
    notationFields(inputs, [...others, ...pairs.flatMap((number) => [`Field ${number}`, `Value ${number}`])]),
  ];
}

/**
 * @param {string} type
 * @param {Inputs} inputs
 */
function element(type, inputs) {
  /** @param {string} label */
  const text = (label) => escapedInput(inputs, label);
  if (type === JSON_TYPE) return { type: 'ReJSON-RL', json: inputs[JSON_TEXT] ?? '' };
  if (type === 'stream') {
    return {
      type,
      fields: pairsOf(inputs).map((number) => [text(`Field ${number}`), text(`Value ${number}`)]),
    };
  }
  const parts = Object.fromEntries(PARTS[type].map((label) => [label.toLowerCase(), text(label)]));
  return { type, ...parts, at_head: inputs.Place === 'head' };
}

/**
 * @param {Inputs} inputs
 * @param {Attributes} attributes
 */
function expiryFields(inputs, attributes) {
  const max = Math.floor(EXPIRY_SECONDS_MAX / UNIT_SECONDS[inputs.Unit ?? 'seconds']);
  return h(
    'div.pair',
    line('Expires in', { type: 'number', min: 1, max, ...attributes }),
    choice('Unit', Object.keys(UNIT_SECONDS)),
  );
}

/** @param {Inputs} inputs */
function secondsOf(inputs) {
  return inputs['Expires in'] ? Number(inputs['Expires in']) * UNIT_SECONDS[inputs.Unit] : null;
}
