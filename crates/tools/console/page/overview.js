// The view "Overview": health, charts, shards, slots and events.

import { charts } from './chart.js';
import { h } from './dom.js';
import { count, plural, sentence, time } from './format.js';
import { nodeCard } from './node.js';
import { badge, button, card, empty, figure, scroller } from './parts.js';
import { shardsCard, shardsOf } from './shards.js';
import * as slots from './slots.js';

/** The number of findings that are shown at first. */
const FINDINGS_SHOWN = 4;
const FORMS = { cluster: 'Cluster', sentinel: 'Sentinel group', server: 'Server' };
const SIGNS = { ok: '✓', starting: '…', warning: '!', critical: '✕' };
const GOAL_LEVELS = { reached: 'ok', working: 'note', waiting: 'warning', paused: 'warning' };

let showsAllFindings = false;

export const { enter, leave } = slots;

/** @param {Overview} overview */
export function render(overview) {
  const shards = shardsOf(overview);
  return [
    health(overview),
    overview.goal && goalCard(overview.goal),
    overview.domains.length > 0 && domainsCard(overview),
    charts(overview.history),
    h('div.columns', shardsCard(overview, shards), overview.form === 'cluster' && slots.slotsCard(shards)),
    nodeCard(overview),
    events(overview),
  ];
}

/**
 * Says whether all is well, and if not, what to do.
 * @param {Overview} overview
 */
export function health({ state, headline: verdict, findings, nodes, totals, form, address, name }) {
  const problems = findings.filter(({ level }) => level !== 'note').length;
  const headline =
    nodes.length === 0
      ? `Waiting for ${address}`
      : state === 'ok' || state === 'starting'
        ? verdict.replace(/\.$/, '')
        : plural(problems, 'problem');
  const programs = [...new Set(nodes.map((node) => node.software).filter(Boolean))];
  /** @param {Finding} finding */
  const finding = ({ level, text, advice }) =>
    h('li', { class: level }, h('strong', text), ' ', h('span.muted', advice));
  const hidden = showsAllFindings ? 0 : findings.length - FINDINGS_SHOWN;
  return h(
    'section.card.health',
    { class: state, 'aria-label': 'Health' },
    h(
      'div.summary',
      h('span.sign', { 'aria-hidden': 'true' }, SIGNS[state]),
      h(
        'div.headline',
        h('h1', headline),
        form &&
          h('p.muted', [`${FORMS[form]} ${name ? `${name} ` : ''}at ${address}`, ...programs].join(' · ')),
      ),
      form &&
        h(
          'dl.figures',
          figure('Nodes up', `${nodes.filter((node) => node.state === 'up').length} of ${nodes.length}`),
          figure('Keys', count(totals.keys)),
          figure('Clients', count(totals.applications)),
        ),
    ),
    findings.length > 0 &&
      h(
        'ul.findings.dotted',
        findings.slice(0, showsAllFindings ? undefined : FINDINGS_SHOWN).map(finding),
        hidden > 0 &&
          h(
            'li',
            button(
              `Show ${hidden} more`,
              () => {
                showsAllFindings = true;
              },
              { class: 'link' },
            ),
          ),
      ),
  );
}

/** @param {Goal} goal */
function goalCard({ shards, replicas, state, detail }) {
  return card(
    'Desired size',
    badge(GOAL_LEVELS[state], state),
    h(
      'div.padded',
      h('strong', `${plural(shards, 'shard')} with ${plural(replicas, 'replica')} each.`),
      ' ',
      // The detail of a reached goal only repeats its numbers.
      state !== 'reached' && h('span.muted', detail),
    ),
  );
}

/**
 * Answers which machine or zone the cluster can lose.
 * @param {Overview} overview
 */
function domainsCard({ domains, losses }) {
  /** @param {Domain} domain */
  const domain = ({ kind, name, nodes, lost, reason }) =>
    h(
      'li',
      { class: lost ? 'critical' : reason ? 'warning' : 'ok' },
      h('strong', `${kind} ${name}`),
      ' ',
      h(
        'span.muted',
        `with ${plural(nodes.length, 'node')} ${lost ? 'is lost' : reason ? `is needed: without it, ${reason}` : 'can be lost'}.`,
      ),
    );
  return card(
    'Machines and zones',
    h('span.muted', losses.join(' ')),
    scroller('List of machines and zones', h('ul.findings.dotted', domains.map(domain))),
  );
}

/** @param {Overview} overview */
function events(overview) {
  /** @param {Happening} event */
  const event = ({ at_ms: atMs, level, text, cause }) =>
    h(
      'li',
      { class: level },
      h('time.muted', time(atMs)),
      h('strong', text),
      h('span.muted', sentence(cause)),
    );
  return card(
    'Events',
    null,
    overview.events.length === 0
      ? empty('Nothing has happened since the console started.')
      : scroller('List of events', h('ol.events.dotted', overview.events.map(event))),
  );
}
