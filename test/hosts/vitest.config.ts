import { defineConfig } from 'vitest/config';

const conditions = ['source', 'import', 'node', 'default'];
const hangMs = 3_600_000;

export default defineConfig({
  resolve: { conditions },
  ssr: { resolve: { conditions } },
  test: {
    include: [`test/hosts/${process.env['GUESTS'] === 'arm64' ? 'arm64' : '!(arm64)'}.test.ts`],
    globalSetup: 'test/hosts/lab.ts',
    // One for the cluster, and one for the other files.
    maxWorkers: 2,
    cache: false,
    testTimeout: hangMs,
    hookTimeout: hangMs,
    reporters: ['verbose'],
  },
});
