/** Lets the services of one deploy share their lookups, so that an image is looked up once. */

import type { ApiDistribution, ServiceDistribution } from '../../model/messages/distribution.ts';
import type { Client } from '../client.ts';
import type { LookupClient, LookupRequest } from './lookup.ts';

/** The most services that one request names as peers, since their ids travel in a URL. */
const peersMax = 10_000;

/** Makes a client that asks once for each image and login of these lookups. */
export function shareLookups({ images }: Client, requests: readonly LookupRequest[]): LookupClient {
  const byImage = Map.groupBy(requests, ({ image }) => image);
  const given = new Map<string, Promise<ApiDistribution>>();
  const stored = new Map<string, Promise<ServiceDistribution>>();
  // Lookups with and without a time limit share no request. If they did, the first one's limit
  // would also abort a service that has to wait for the registry's answer.
  const getKey = (image: string, signal: AbortSignal | undefined, login = ''): string =>
    `${image} ${signal === undefined} ${login}`;
  const shared: LookupClient['images'] = {
    distribution(image, login, options) {
      const key = getKey(image, options?.signal, login);
      return given.getOrInsertComputed(key, () => images.distribution(image, login, options));
    },
    async distributionOfService(image, serviceId, signal) {
      const first = stored.get(getKey(image, signal));
      if (first === undefined) {
        const peers = (byImage.get(image) ?? []).flatMap(({ service }) => service?.ID ?? []).slice(0, peersMax);
        const answer = images.distributionOfService(image, serviceId, signal, peers);
        stored.set(getKey(image, signal), answer);
        return answer;
      }
      // A failure may be due to the first service's login.
      const answer = await first.catch(() => undefined);
      return answer?.SameLogin?.includes(serviceId) ? answer : images.distributionOfService(image, serviceId, signal);
    },
  };
  return { images: shared };
}
