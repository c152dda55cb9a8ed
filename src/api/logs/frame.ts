/**
 * Docker's multiplexed log stream: one frame per line, header = stream, three zeros, big-endian
 * length.
 */
import type { FastifyRequest } from 'fastify';

const streams = { stdout: 1, stderr: 2, systemError: 3 } as const;

export function frame(stream: keyof typeof streams, payload: Uint8Array): Buffer {
  const whole = Buffer.alloc(8 + payload.length);
  whole[0] = streams[stream];
  whole.writeUInt32BE(payload.length, 4);
  whole.set(payload, 8);
  return whole;
}

/** TTY output is unframed. The multiplexed content type exists since API 1.42. */
export function streamType(request: FastifyRequest, terminal: boolean): string {
  const minor = /^\/v1\.(\d+)\//.exec(request.originalUrl)?.[1];
  const isOld = minor !== undefined && Number(minor) < 42;
  return terminal || isOld ? 'application/vnd.docker.raw-stream' : 'application/vnd.docker.multiplexed-stream';
}
