import { defineConfig } from 'vitest/config';

const conditions = ['source', 'import', 'node', 'default'];
const hangMs = 3_600_000;

export default defineConfig({
  resolve: { conditions },
  ssr: { resolve: { conditions } },
  test: {
    include: [`test/hosts/${process.env['GUESTS'] === 'arm64' ? 'arm64' : '!(arm64)'}.test.ts`],
    globalSetup: 'test/hosts/lab.ts',
    // Three guests fill two cores. More of them miss each other's heartbeats.
    maxWorkers: 1,
    cache: false,
    testTimeout: hangMs,
    hookTimeout: hangMs,
    reporters: ['verbose'],
  },
});
