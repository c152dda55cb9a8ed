import { useEffect, useRef, useState } from 'preact/hooks';
import { humanSize, plural } from '../../../lib/text.ts';
import type { ClusterUsage, UsageRates } from '../../../model/messages/usage.ts';
import { binarySize, findPresentSample, type Gauge, percent } from '../../../presentation/figures.ts';
import { clock } from '../clock.ts';
import { timeText } from '../format.ts';
import type { Answer } from '../hooks.ts';
import { Empty, Section } from './basics.tsx';

interface Measure {
  readonly name: string;
  readonly read: (rates: UsageRates) => number;
  readonly text: (value: number) => string;
  /** Formats the labels of the axis. If absent, `text` does. */
  readonly tick?: (value: number) => string;
  /** The smallest top of the scale, so that an idle task does not look busy. */
  readonly floor: number;
}

/**
 * Formats a label of the CPU axis. The scale doubles from its floor, so it meets 100%, which is one
 * core.
 */
const formatTick = (share: number): string => `${share * 100}%`;

const measures: readonly Measure[] = [
  { name: 'CPU', read: (rates) => rates.cpus, text: percent, tick: formatTick, floor: 0.125 },
  { name: 'Memory', read: (rates) => rates.memoryBytes, text: binarySize, floor: 2 ** 20 },
  {
    name: 'Network in + out',
    read: (rates) => rates.receivedBytesPerS + rates.sentBytesPerS,
    text: (value) => `${humanSize(value)}/s`,
    floor: 1_000,
  },
];

export function Usage({ usage: { data, error } }: { usage: Answer<ClusterUsage> }) {
  const silent = Object.keys(data?.unreported ?? {}).length;
  return (
    <Section
      title="Usage"
      note={`Last 15 minutes${silent > 0 ? `, without ${plural(silent, 'node')} that did not answer` : ''}`}
    >
      {error !== undefined || data?.history.length === 0 ? (
        <Empty>{error ?? 'No samples. Nodes measure running tasks every 10 seconds.'}</Empty>
      ) : (
        <div class="charts">
          {measures.map((measure) => (
            <Chart key={measure.name} measure={measure} usage={data} />
          ))}
        </div>
      )}
    </Section>
  );
}

function Chart({ measure, usage }: { measure: Measure; usage: ClusterUsage | undefined }) {
  const history = usage?.history;
  const present = usage && findPresentSample(usage);
  const box = useRef<HTMLDivElement>(null);
  const [pointed, setPointed] = useState<number>();
  const points = history?.map((sample) => ({ at: sample.at, value: measure.read(sample) })) ?? [];
  useEffect(() => {
    const element = box.current;
    if (element === null || points.length === 0) return undefined;
    const end = present?.at ?? usage?.at ?? clock.now();
    const line = { floor: measure.floor, text: measure.tick ?? measure.text, points, end, onPoint: setPointed };
    const drawn = import('./plot.ts').then(({ plot }) => plot(element, line));
    return () => void drawn.then((remove) => remove());
  }, [history]);
  const shown = pointed === undefined ? present : history?.[pointed];
  const peak = measure.text(Math.max(0, ...points.map(({ value }) => value)));
  return (
    <figure class="card">
      <figcaption>
        <span class="muted">
          {measure.name}
          {shown && pointed !== undefined && ` at ${timeText(shown.at)}`}
        </span>
        <strong>{shown ? measure.text(measure.read(shown)) : '–'}</strong>
      </figcaption>
      <div class="plot" ref={box} role="img" aria-label={`${measure.name}: at most ${peak}`} />
    </figure>
  );
}

/**
 * Draws a bar for what is used, above a bar for what tasks have reserved. The scheduler looks only
 * at the reservations.
 */
export function Meter({ used, reserved }: { used: Gauge | undefined; reserved?: Gauge | undefined }) {
  const bar = (name: string, { share, isFull, level, text }: Gauge) => (
    <span class={`meter ${level}`}>
      <span class="spread">
        {text} {isFull && <strong>full</strong>}
      </span>
      <span class={`bar ${name}`}>
        <span style={{ width: `${100 * share}%` }} />
      </span>
    </span>
  );
  return (
    <div>
      {used ? bar('used', used) : <span class="meter">not reported</span>}
      {reserved && reserved.share > 0 && bar('reserved', reserved)}
    </div>
  );
}
