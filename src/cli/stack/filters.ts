import type { Filters } from '../../client/index.ts';
import { stackLabel } from '../../model/services/labels.ts';

/** Adds a filter for this stack to the user's filters. */
export function stackFilters(stack: string, filters: Filters | undefined): Filters {
  return { ...filters, label: [...(filters?.['label'] ?? []), `${stackLabel}=${stack}`] };
}
