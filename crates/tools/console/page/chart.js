// The live charts. The pointer and the arrow keys choose a moment in all of them.

import { h } from './dom.js';
import { bytes, compact, count, micros, percent, time } from './format.js';

/**
 * @typedef {[field: Measure, name?: string, isRare?: boolean]} Series
 * @typedef {{ title: string, format: Format, axis?: Format, base?: number, top?: number, series: Series[] }} Chart
 */

/** The charts cover the time that has samples, within these limits. */
const SPAN_MIN_MS = 60_000;
const SPAN_MAX_MS = 300_000;
/** A longer time between two samples interrupts the line. */
const GAP_MS = 5000;

/** Marks a series whose figure is shown only while it has values. */
const RARE = true;

/**
 * The first series of a chart gives its large figure.
 * @type {Chart[]}
 */
const CHARTS = [
  {
    title: 'Requests per second',
    format: count,
    axis: compact,
    series: [['requests_per_s'], ['spans_per_s', 'across shards', RARE]],
  },
  {
    title: 'Latency in the server',
    format: micros,
    series: [
      ['latency_p99_us', 'p99'],
      ['latency_mean_us', 'mean'],
    ],
  },
  { title: 'Memory', format: bytes, base: 1024, series: [['memory_bytes']] },
  { title: 'Hit rate', format: percent, top: 100, series: [['hit_percent']] },
];

/**
 * The time of the chosen sample, or null for the newest one.
 * @type {number | null}
 */
let chosenMs = null;

/** The fields of a sample that the charts show. */
export const FIELDS = CHARTS.flatMap(({ series }) => series.map(([field]) => field));

/** @param {Sample[]} history */
export function charts(history) {
  const end = history.at(-1)?.at_ms ?? 0;
  const samples = history.filter((sample) => end - sample.at_ms <= SPAN_MAX_MS);
  const span = Math.max(end - (samples[0]?.at_ms ?? end), SPAN_MIN_MS);
  return h(
    'div.charts',
    CHARTS.map((kind) => chart(kind, samples, end - span, span)),
  );
}

/**
 * The smallest round number that is not below a value.
 * @param {number} value
 */
function roundUp(value, base = 1000) {
  const unit = base ** Math.max(0, Math.floor(Math.log(value || 1) / Math.log(base)));
  const power = 10 ** Math.floor(Math.log10(Math.max(value / unit, 1)));
  return ([1, 2, 3, 4, 6, 8].find((step) => step * power * unit >= value) ?? 10) * power * unit;
}

/**
 * Splits the samples that have a field into runs without gaps.
 * @param {Sample[]} samples
 * @param {Measure} field
 */
function runs(samples, field) {
  /** @type {Sample[][]} */
  const found = [];
  samples.forEach((sample, index) => {
    const before = samples[index - 1];
    if (sample[field] == null) return;
    if (before?.[field] == null || sample.at_ms - before.at_ms > GAP_MS) found.push([]);
    found.at(-1)?.push(sample);
  });
  return found;
}

/**
 * @param {Chart} chart
 * @param {Sample[]} samples
 * @param {number} start
 * @param {number} span
 */
function chart({ title, format, axis = format, base, top: fixedTop, series }, samples, start, span) {
  const top =
    fixedTop ??
    roundUp(
      1.05 * Math.max(0, ...series.flatMap(([field]) => samples.map((sample) => sample[field] ?? 0))),
      base,
    );
  /** @param {Sample} sample */
  const x = (sample) => (((sample.at_ms - start) / span) * 100).toFixed(2);
  const paths = series.map(([field], index) =>
    runs(samples, field).map((run) => {
      const points = run
        .map((sample) => `${x(sample)},${(100 - ((sample[field] ?? 0) / top) * 100).toFixed(1)}`)
        .join(' ');
      return [
        index === 0 && h('path.area', { d: `M${x(run[0])},100 ${points} V100Z` }),
        h('path.line', { class: index > 0 && 'second', d: `M${points} h0` }),
      ];
    }),
  );
  const chosen = samples.find((sample) => sample.at_ms >= (chosenMs ?? Infinity));
  const shown = chosen ?? samples.at(-1) ?? { at_ms: 0 };
  /**
   * @param {Series} series
   * @param {number} index
   */
  const value = ([field, name], index) =>
    h(index === 0 ? 'span.large' : 'span.second', format(shown[field]), name && h('small', ` ${name}`));
  const release = () => {
    chosenMs = null;
  };
  /** @type {Attributes} */
  const plot = {
    tabindex: 0,
    role: 'img',
    'aria-label': `Chart of ${title}. The arrow keys choose a moment.`,
    onpointerleave: release,
    onblur: release,
    onpointermove: (event) => {
      const { left, width } = event.currentTarget.getBoundingClientRect();
      chosenMs = start + ((event.clientX - left) / width) * span;
    },
    onkeydown: ({ key }) => {
      const step = { ArrowLeft: -1, ArrowRight: 1 }[key];
      if (step) chosenMs = samples[Math.max(0, samples.indexOf(shown) + step)]?.at_ms;
    },
  };
  return h(
    'section.card.chart',
    { 'aria-label': title },
    h('h2', title),
    h('div.values', series.filter(([field, , isRare]) => !isRare || shown[field] != null).map(value)),
    h(
      'div.plot',
      plot,
      h('span.axis', axis(top)),
      h(
        'svg',
        { viewBox: '0 0 100 100', preserveAspectRatio: 'none' },
        h('path.grid', { d: 'M0,0H100M0,50H100M0,100H100' }),
        paths,
        chosen && h('path.cursor', { d: `M${x(chosen)},0V100` }),
      ),
    ),
    h(
      'div.times',
      h('span', samples.length > 0 && time(start)),
      h('span', chosen ? time(chosen.at_ms) : 'now'),
    ),
  );
}
