// Loaded into a daemon before it starts: it then resolves names with the test's DNS server alone.
import dns from 'node:dns/promises';
import { syncBuiltinESMExports } from 'node:module';

const resolver = new dns.Resolver();
resolver.setServers([process.env.TEST_DNS]);
dns.lookup = async (host) => (await resolver.resolve4(host)).map((address) => ({ address, family: 4 }));
dns.Resolver = class extends dns.Resolver {
  constructor(options) {
    super(options);
    this.setServers([process.env.TEST_DNS]);
  }
};
syncBuiltinESMExports();
