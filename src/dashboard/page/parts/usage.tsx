import { useEffect, useRef, useState } from 'preact/hooks';
import { count } from '../../../live/health.ts';
import type { ClusterUsage, UsageRates } from '../../../model/messages/usage.ts';
import { bytesText, cpuText, timeText } from '../format.ts';
import type { Answer } from '../hooks.ts';
import { Empty, Section } from './basics.tsx';

interface Measure {
  readonly name: string;
  readonly read: (rates: UsageRates) => number;
  readonly text: (value: number) => string;
  /** The smallest top of the scale, so that an idle task does not look busy. */
  readonly floor: number;
}

const measures: readonly Measure[] = [
  { name: 'CPU', read: (rates) => rates.cpus, text: cpuText, floor: 0.05 },
  { name: 'Memory', read: (rates) => rates.memoryBytes, text: bytesText, floor: 2 ** 20 },
  {
    name: 'Network in + out',
    read: (rates) => rates.receivedBytesPerS + rates.sentBytesPerS,
    text: (value) => `${bytesText(value)}/s`,
    floor: 2 ** 10,
  },
];

export function Usage({ usage: { data, error } }: { usage: Answer<ClusterUsage> }) {
  const silent = Object.keys(data?.unreported ?? {}).length;
  return (
    <Section
      title="Usage"
      note={`Last 15 minutes${silent > 0 ? `, without ${count(silent, 'node')} that did not answer` : ''}`}
    >
      {error !== undefined || data?.history.length === 0 ? (
        <Empty>{error ?? 'No samples. Nodes measure running tasks every 10 seconds.'}</Empty>
      ) : (
        <div class="charts">
          {measures.map((measure) => (
            <Chart key={measure.name} measure={measure} history={data?.history} />
          ))}
        </div>
      )}
    </Section>
  );
}

function Chart({ measure, history }: { measure: Measure; history: ClusterUsage['history'] | undefined }) {
  const box = useRef<HTMLDivElement>(null);
  const [pointed, setPointed] = useState<number>();
  const points = history?.map((sample) => ({ at: sample.at, value: measure.read(sample) })) ?? [];
  useEffect(() => {
    const element = box.current;
    if (element === null || points.length === 0) return undefined;
    const drawn = import('./plot.ts').then(({ plot }) => plot(element, { ...measure, points, onPoint: setPointed }));
    return () => void drawn.then((remove) => remove());
  }, [history]);
  const shown = points.at(pointed ?? -1);
  const peak = measure.text(Math.max(0, ...points.map(({ value }) => value)));
  return (
    <figure class="card">
      <figcaption>
        <span class="muted">
          {measure.name}
          {shown && pointed !== undefined && ` at ${timeText(shown.at)}`}
        </span>
        <strong>{shown ? measure.text(shown.value) : '–'}</strong>
      </figcaption>
      <div class="plot" ref={box} role="img" aria-label={`${measure.name}: at most ${peak}`} />
    </figure>
  );
}

interface MeterProps {
  /** Undefined: the node has not reported it. */
  used: number | undefined;
  allocated: number;
  total: number;
  text(value: number): string;
}

/** What a node uses, above what its tasks have reserved. The scheduler looks only at the latter. */
export function Meter({ used, allocated, total, text }: MeterProps) {
  const share = (value: number) => `${total > 0 ? Math.round((100 * value) / total) : 0}%`;
  const bar = (name: string, value: number | undefined) => (
    <>
      <span class={`bar ${name}`}>
        <span style={{ width: share(value ?? 0) }} />
      </span>
      <span title={value === undefined ? '' : `${text(value)} of ${text(total)}`}>
        {value === undefined ? 'not reported' : `${share(value)} ${name}`}
      </span>
    </>
  );
  return (
    <span class="meter">
      {bar('used', used)}
      {bar('allocated', allocated)}
    </span>
  );
}
