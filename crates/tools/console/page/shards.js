// The shards with their nodes.

import { h } from './dom.js';
import { bytes, count } from './format.js';
import { isChosen, nodeLink } from './node.js';
import { badge, card, empty, input, meter, scroller } from './parts.js';

/** With more nodes, the table has a filter. */
const UNFILTERED_NODES_MAX = 12;
/** @type {Record<string, string>} */
const LEVELS = { up: 'ok', failed: 'critical', down: 'critical', unreachable: 'critical', unknown: 'note' };
/** The hues of the first shards. Further ones are spread over the colour circle. */
const HUES = [215, 290, 75, 155, 350, 255, 40, 120];

/**
 * The number of the colour of each shard with slots. A promoted replica gets the colour that its primary has freed.
 * @type {Map<string, number>}
 */
const colours = new Map();
let filter = '';

/**
 * @param {Overview} overview
 * @returns {Shard[]}
 */
export function shardsOf(overview) {
  const groups = Map.groupBy(
    overview.nodes.filter((node) => node.role !== 'sentinel'),
    (node) => node.shard,
  );
  /** @type {Shard[]} */
  const shards = [...groups.values()].map((nodes) => {
    const slotCount = nodes[0].slots.reduce((sum, [first, last]) => sum + last - first + 1, 0);
    return { nodes, primary: nodes[0], slotCount };
  });
  const owners = shards.filter((shard) => shard.slotCount > 0);
  for (const id of colours.keys()) {
    if (!owners.some((shard) => shard.primary.id === id)) colours.delete(id);
  }
  for (const shard of owners) {
    const { id } = shard.primary;
    const used = new Set(colours.values());
    const colour = colours.get(id) ?? owners.findIndex((_, number) => !used.has(number));
    colours.set(id, colour);
    shard.colour = `oklch(68% 0.125 ${HUES[colour] ?? colour * 137.5})`;
  }
  return shards;
}

/** @param {string | undefined} colour */
export const swatch = (colour) => h('span.swatch', { style: colour && `background: ${colour}` });

/**
 * @param {Overview} overview
 * @param {Shard[]} shards
 */
export function shardsCard(overview, shards) {
  const isCluster = overview.form === 'cluster';
  /** @param {Member} node */
  const matches = (node) =>
    [node.address, node.id, node.state, node.group ?? ''].some((text) => text.includes(filter));
  const sentinels = { nodes: overview.nodes.filter((node) => node.role === 'sentinel') };
  const shown = [...shards, sentinels].filter((shard) => shard.nodes.some(matches));
  const numbers = [...(isCluster ? ['Slots'] : []), 'Keys', 'Memory', 'Requests/s', 'Lag'];
  /**
   * @param {string} [kind]
   * @returns {(title: string) => Child}
   */
  const header = (kind) => (title) => h('th', { scope: 'col', class: kind }, title);
  const table = h(
    'table.shards',
    h(
      'thead',
      h('tr', ['Node', 'Role', 'State'].map(header()), numbers.map(header('number')), header()('Durability')),
    ),
    shown.map((shard) =>
      h(
        'tbody',
        shard.nodes.map((node) => row(node, shard, isCluster)),
      ),
    ),
  );
  const hasFilter = overview.nodes.length > UNFILTERED_NODES_MAX || filter !== '';
  return card(
    isCluster ? 'Shards' : 'Nodes',
    hasFilter &&
      input(
        'Address, id or state',
        filter,
        (text) => {
          filter = text;
        },
        { type: 'search' },
      ),
    shown.length > 0 ? scroller('Table of nodes', table) : empty('No node matches.'),
  );
}

/**
 * @param {Member} node
 * @param {Partial<Shard>} shard
 * @param {boolean} isCluster
 */
function row(node, shard, isCluster) {
  const isHead = node === shard.primary;
  const limit = node.memory_max_bytes ?? 0;
  return h(
    'tr',
    { class: isChosen(node) && 'chosen' },
    h(
      'th',
      { scope: 'row', class: node.role === 'replica' && 'follower' },
      isHead && isCluster && swatch(shard.colour),
      nodeLink(node),
    ),
    h('td', node.role, node.group && h('span.muted', ` of ${node.group}`)),
    h('td', badge(LEVELS[node.state] ?? 'warning', node.state)),
    isCluster && h('td.number', isHead && count(shard.slotCount)),
    h('td.number', count(node.keys)),
    h(
      'td.number',
      limit > 0
        ? meter(bytes(node.memory_bytes), (node.memory_bytes ?? 0) / limit)
        : bytes(node.memory_bytes),
    ),
    h('td.number', count(node.role === 'sentinel' ? null : node.requests_per_s)),
    h('td.number', node.role === 'replica' && bytes(node.lag_bytes)),
    h('td', durability(node)),
  );
}

/** @param {Member} node */
function durability({ durability: level, durability_holds: holds, append_only: hasFile, role }) {
  if (level === 'async') return h('span.muted', hasFile ? 'async, AOF' : 'async');
  if (level && role === 'primary') return badge(holds ? 'ok' : 'warning', holds ? level : `not ${level}`);
  return h('span.muted', level);
}
