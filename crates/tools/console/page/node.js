// The details and the charts of one node. The page collects these charts while it is open.

import { FIELDS, charts } from './chart.js';
import { h } from './dom.js';
import { bytes, count, seconds } from './format.js';
import { button, figure } from './parts.js';

/** The number of slot ranges that are listed. */
const RANGES_MAX = 40;

/**
 * The id of the chosen node, and the button that gets the focus back.
 * @type {{ id: string, opener: HTMLElement } | null}
 */
let chosen = null;

/** @param {Member} node */
export const isChosen = (node) => chosen?.id === node.id;

/**
 * The figures of the charts, by the id of each node.
 * @param {Member[]} nodes
 * @returns {Map<string, Figures>}
 */
export function figuresOf(nodes) {
  return new Map(
    nodes.map((node) => [node.id, Object.fromEntries(FIELDS.map((field) => [field, node[field]]))]),
  );
}

/**
 * A button that opens or closes the details of a node.
 * @param {Member} node
 */
export function nodeLink(node) {
  /** @param {At<HTMLElement>} event */
  const toggle = ({ target }) => {
    chosen = isChosen(node) ? null : { id: node.id, opener: target };
  };
  return button(node.address, toggle, { class: 'link', 'aria-expanded': String(isChosen(node)) });
}

/** @param {Overview} overview */
export function nodeCard({ nodes, history }) {
  const node = nodes.find(isChosen);
  if (!node) return null;
  const close = () => {
    chosen?.opener.focus();
    chosen = null;
  };
  const ranges = node.slots
    .slice(0, RANGES_MAX)
    .map(([first, last]) => (first === last ? first : `${first}–${last}`));
  const tier = node.disk_tier ?? undefined;
  /** @type {[string, Child][]} */
  const facts = [
    ['Role', node.role],
    ['Problem', node.problem],
    ['Program', node.software],
    ['Up for', node.software && seconds(node.uptime_s)],
    ['Clients', typeof node.applications === 'number' ? count(node.applications) : undefined],
    ['Connections', node.software && count(node.clients)],
    ['Memory limit', node.durability && (node.memory_max_bytes ? bytes(node.memory_max_bytes) : 'none')],
    ['Saved by compression', node.compression_saved_bytes ? bytes(node.compression_saved_bytes) : undefined],
    ['Cold values', tier && `${count(tier.values)} in ${bytes(tier.used_bytes)}`],
    ['Free in the disk tier', tier && bytes(tier.free_bytes)],
    ['Reads of cold values', tier && count(tier.reads)],
    ['Clients waiting for the disk', tier && count(tier.waiting_clients)],
    ['Append-only file', node.durability && (node.append_only ? 'on' : 'off')],
    ['ID', node.id !== node.address && node.id],
    ['Slots', ranges.join(', ') + (node.slots.length > RANGES_MAX ? ', …' : '')],
  ];
  /** @type {Attributes} */
  const attributes = {
    key: node.id,
    tabindex: -1,
    autofocus: true,
    'aria-label': 'Node',
    onkeydown: ({ key }) => key === 'Escape' && close(),
  };
  return h(
    'section.card.node',
    attributes,
    h('header', h('h2', node.address), button('Close', close)),
    h(
      'dl.figures.small.padded',
      facts.filter(([, value]) => value).map(([name, value]) => figure(name, value)),
    ),
    node.role !== 'sentinel' &&
      h(
        'div.padded',
        charts(history.map((sample) => ({ at_ms: sample.at_ms, ...sample.nodes?.get(node.id) }))),
      ),
  );
}
