/** Counts values by upper bounds, as Prometheus does: each bucket includes the lower ones. */
export class Histogram {
  readonly buckets: readonly { readonly bound: number; count: number }[];
  count = 0;
  sum = 0;

  constructor(bounds: readonly number[]) {
    this.buckets = bounds.map((bound) => ({ bound, count: 0 }));
  }

  add(value: number): void {
    this.count += 1;
    this.sum += value;
    for (const bucket of this.buckets) if (value <= bucket.bound) bucket.count += 1;
  }
}
