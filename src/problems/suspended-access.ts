/** The limited accesses that can change nothing until a user acts. Pure. */

import { listLastingCauses, listLimited } from '../access/causes.ts';
import { outlineCauses } from '../access/suspension.ts';
import type { Service } from '../model/objects.ts';
import { addAdvice, offerCommand } from '../model/problem-text.ts';
import type { ClusterFacts, Found } from './facts.ts';

/**
 * Finds the limited accesses that are suspended. A suspended access is only advice: nothing is
 * down, and whoever suspended the access was warned.
 */
export function findSuspendedAccess({ view, now }: ClusterFacts, services: readonly Service[]): readonly Found[] {
  return listLimited(view, now).flatMap((access): Found | [] => {
    const causes = listLastingCauses(view, access.limit, services);
    if (causes.length === 0) return [];
    const { summary, remedy } = outlineCauses({ view, access, now }, causes);
    const advice = remedy.command === undefined ? remedy.text : offerCommand(remedy.text, remedy.command);
    // A grant may give root, so its command appears only beside the words that say so.
    return {
      code: 'access-closed',
      level: 'advice',
      check: 'certificates',
      ...addAdvice(summary, [advice]),
      remedy: [],
    };
  });
}
