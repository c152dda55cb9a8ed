export interface Result {
  readonly case: string;
  readonly value: number;
  readonly unit: 'ms' | 'Mbit/s';
  readonly ratio?: number;
  /** The least ratio that the project aims for. */
  readonly goal?: number;
  readonly note?: string;
}
