import type { StoreObject } from '../model/objects.ts';

/** Returns the fields that all swarm objects share. */
export function head(object: StoreObject) {
  return {
    ID: object.id,
    Version: { Index: object.meta.version },
    CreatedAt: time(object.meta.createdAt),
    UpdatedAt: time(object.meta.updatedAt),
  };
}

/** Formats a time as RFC 3339, in UTC. */
export function time(ms: number): string {
  return new Date(ms).toISOString();
}
