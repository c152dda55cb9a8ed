/** Joins the projects that one file includes. Pure. */

import { getOwn, setOwn } from '../../lib/record.ts';
import { sameSpec } from '../../model/equal.ts';
import { type Data, type Section, sections, type WrittenFile } from './document.ts';
import type { LookUp } from './interpolate.ts';
import { PathError, type Refuse } from './location.ts';
import { mergeEntry } from './merge.ts';

/** The file that first declares an entry. Later files only change the entry. */
export interface Home {
  /** Absolute. */
  readonly path: string;
  /** The variables of the file's project. */
  readonly variables: LookUp;
}

/** The merged files of a project. */
export interface MergedProject {
  readonly file: WrittenFile;
  /** By `identifyEntry`. */
  readonly homes: ReadonlyMap<string, Home>;
}

export function identifyEntry(section: Section, key: string): string {
  return `${section}.${key}`;
}

/**
 * Joins projects side by side. A file may come in more than once, and its first inclusion then
 * wins, as in Compose. Two files that mean different things by one name are refused, since either
 * project would run with the other's image, data or password.
 */
export function joinProjects(projects: readonly MergedProject[], refuse: Refuse): MergedProject {
  const file: Record<Section, Record<string, Data>> = {
    services: {},
    networks: {},
    volumes: {},
    secrets: {},
    configs: {},
  };
  const homes = new Map<string, Home>();
  for (const project of projects) {
    for (const section of sections) {
      for (const [key, entry] of Object.entries(project.file[section])) {
        const id = identifyEntry(section, key);
        const [known, first, home] = [getOwn(file[section], key), homes.get(id), project.homes.get(id)];
        if (known === undefined || isMereName(known)) {
          setOwn(file[section], key, entry);
          if (home !== undefined) homes.set(id, home);
        } else if (first?.path === home?.path) {
          if (!sameSpec(known, entry)) setOwn(file[section], key, mergeEntry(section, entry, known));
        } else if (!isMereName(entry) && !sameSpec(readMeaning(known, first), readMeaning(entry, home))) {
          const advice = 'rename one, or to merge them, list both files under one "path" of include';
          refuse(new PathError([section, key], `: ${first?.path} and ${home?.path} define it differently: ${advice}`));
        }
      }
    }
  }
  return { file, homes };
}

/** Whether the entry only declares its name, as a project does for another project's network. */
function isMereName(entry: Data): boolean {
  return Object.keys(entry).length === 0;
}

/** Adds the value of a secret's variable, which each project looks up for itself. */
function readMeaning(entry: Data, home: Home | undefined): Data {
  const { environment } = entry;
  return typeof environment === 'string' ? { ...entry, content: home?.variables(environment) } : entry;
}
