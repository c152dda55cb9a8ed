/** Draws one line with uPlot. Its colours suit both the light and the dark theme. */
import uPlot from 'uplot';
import type { Cancel } from '../../../lib/clock.ts';
import { usageStepMs, usageStepsMax } from '../../../model/messages/usage.ts';
import { timeText } from '../format.ts';

interface Line {
  readonly points: readonly { readonly at: number; readonly value: number }[];
  /** The right end of the time axis, ms since the epoch. */
  readonly end: number;
  readonly floor: number;
  readonly text: (value: number) => string;
  /** Gets the index of the point under the mouse. */
  readonly onPoint: (index: number | undefined) => void;
}

const labelGap = 5;

export function plot(element: HTMLElement, { points, end, floor, text, onPoint }: Line): Cancel {
  const values = points.map(({ value }) => value);
  const top = floor * 2 ** Math.ceil(Math.log2(Math.max(floor, ...values) / floor));
  const splits = [0, top / 2, top];
  const size = () => ({ width: element.clientWidth, height: element.clientHeight });
  const axis = { stroke: '#80848f', font: `10px ${getComputedStyle(element).fontFamily}`, ticks: { show: false } };
  const options: uPlot.Options = {
    ...size(),
    ms: 1,
    padding: [8, 14, 0, 0],
    legend: { show: false },
    cursor: { y: false, drag: { x: false } },
    scales: { x: { range: [end - usageStepMs * usageStepsMax, end] }, y: { range: [0, top] } },
    axes: [
      {
        ...axis,
        size: 20,
        space: 30,
        incrs: [300_000],
        grid: { show: false },
        values: (_, times) => times.map((at) => timeText(at).slice(0, 5)),
      },
      {
        ...axis,
        size: measureWidest(splits.map(text), axis.font) + 2 * labelGap,
        gap: labelGap,
        grid: { stroke: '#80848f26', width: 1 },
        splits,
        values: () => splits.map(text),
      },
    ],
    series: [{}, { stroke: '#6e79e0', fill: '#6e79e022', width: 1.5, points: { show: points.length === 1 } }],
    hooks: { setCursor: [({ cursor }) => onPoint(cursor.idx ?? undefined)] },
  };
  const chart = new uPlot(options, [points.map(({ at }) => at), values], element);
  const observer = new ResizeObserver(() => chart.setSize(size()));
  observer.observe(element);
  return () => {
    observer.disconnect();
    chart.destroy();
  };
}

function measureWidest(labels: readonly string[], font: string): number {
  const context = document.createElement('canvas').getContext('2d');
  if (context === null) return 0;
  context.font = font;
  return Math.ceil(Math.max(...labels.map((label) => context.measureText(label).width)));
}
