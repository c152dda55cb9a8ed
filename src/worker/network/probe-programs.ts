/** The two programs of a probe. Node.js cannot switch namespaces, so they are processes. */

import { embed } from '../system/embedded.ts';
import { run } from '../system/run.ts';
import type { Word } from '../system/shell.ts';

export const echoPort = 7;

const echoProgram = embed('src/worker/network/embedded/probe-echo.cjs');
const askProgram = embed('src/worker/network/embedded/probe-ask.cjs');
const node = [process.execPath, '--max-old-space-size=32', '-e'];

export const echoCommand: readonly Word[] = [...node, echoProgram, String(echoPort)];

/** A UDP packet that is repeated until it is answered. Without `hex`, a TCP connection. */
export interface Question {
  readonly from?: string;
  readonly to: string;
  readonly port: number;
  readonly hex?: string;
  /** The size to which the packet is padded with zeros. */
  readonly bytes?: number;
}

/**
 * Sends the questions from a network namespace. Returns the first bytes of each question's answer,
 * or null if none came.
 */
export async function ask(netnsPath: string, questions: readonly Question[]): Promise<readonly (Buffer | null)[]> {
  if (questions.length === 0) return [];
  const output = await run('nsenter', [`--net=${netnsPath}`, ...node, askProgram], {
    input: JSON.stringify(questions),
  });
  return (JSON.parse(output) as (string | null)[]).map((hex) => (hex === null ? null : Buffer.from(hex, 'hex')));
}
