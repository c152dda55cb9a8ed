import type { FastifyRequest } from 'fastify';
import { invalid } from '../lib/errors.ts';

/** Returns a query parameter's first value, or an empty string if it is absent. */
export function param(request: FastifyRequest, name: string): string {
  return params(request, name)[0] ?? '';
}

/** Lists every value of a query parameter. */
export function params(request: FastifyRequest, name: string): readonly string[] {
  const value = (request.query as Readonly<Record<string, unknown>>)[name];
  return [value].flat().filter((one) => typeof one === 'string');
}

/** Reads a parameter whose values are joined by commas. Returns undefined if it has none. */
export function listParam(request: FastifyRequest, name: string): readonly string[] | undefined {
  const text = param(request, name);
  return text === '' ? undefined : text.split(',');
}

/**
 * Reads a boolean parameter by Docker's rule: every value is true except "", 0, no, false and none.
 */
export function flag(request: FastifyRequest, name: string): boolean {
  const value = param(request, name).trim().toLowerCase();
  return !(value === '' || value === '0' || value === 'no' || value === 'false' || value === 'none');
}

export function versionParam(request: FastifyRequest, noun: string): number {
  const text = param(request, 'version');
  if (!/^\d{1,16}$/.test(text)) throw invalid(`invalid ${noun} version '${text}'`);
  return Number(text);
}

/** Returns the `:id` of the path. */
export function pathId(request: FastifyRequest): string {
  const id = (request.params as Readonly<Record<string, unknown>>)['id'];
  return typeof id === 'string' ? id : '';
}

const timePattern = /^(\d{1,12})(?:\.(\d{1,9}))?$/;

/**
 * Reads a time parameter (`seconds[.nanoseconds]` or RFC 3339) as milliseconds, or 0 when it is
 * absent.
 */
export function timeParam(request: FastifyRequest, name: string): number {
  const text = param(request, name);
  if (text === '' || text === '0') return 0;
  const parsed = parseTime(text);
  if (parsed === undefined) throw invalid(`invalid value for "${name}": ${JSON.stringify(text)} is not a time`);
  return parsed;
}

/**
 * Parses `seconds[.nanoseconds]` or RFC 3339 to milliseconds. Returns undefined for anything else.
 */
export function parseTime(text: string): number | undefined {
  const match = timePattern.exec(text);
  if (match !== null) return Number(match[1]) * 1000 + Math.floor(Number((match[2] ?? '').padEnd(9, '0')) / 1e6);
  const parsed = /^\d{4}-\d{2}-\d{2}/.test(text) ? Date.parse(text) : Number.NaN;
  return Number.isNaN(parsed) ? undefined : parsed;
}
