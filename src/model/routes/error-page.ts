/** The config of a route's `error_page`. Pure. */

import type { ConfigSpec } from '../spec.ts';
import type { ClusterView } from '../view.ts';
import { errorPageBytesMax } from './proxy.ts';
import { type Route, routeAddress } from './route.ts';

/** The page in base64, or why the config is none, as the end of a sentence about the config. */
type Reading = { readonly page: string; readonly fault?: never } | { readonly page?: never; readonly fault: string };

/** Caches the reading of each spec, which is safe because specs are immutable. */
const readings = new WeakMap<ConfigSpec, Reading>();

function decodePage({ Data, Templating }: ConfigSpec): Reading {
  if (Templating !== undefined) return { fault: 'is a template, which only a task can expand' };
  const bytes = Buffer.from(Data, 'base64');
  if (bytes.length > errorPageBytesMax)
    return {
      fault: `has ${bytes.length} bytes, and an error page may have ${errorPageBytesMax}: shorten it, or load its images and styles from another host`,
    };
  const isUtf8 = Buffer.from(bytes.toString()).equals(bytes);
  if (!isUtf8 || bytes.includes(0)) return { fault: 'must be HTML in UTF-8' };
  return { page: bytes.toString('base64') };
}

export function readPage(spec: ConfigSpec): Reading {
  const reading = readings.get(spec) ?? decodePage(spec);
  readings.set(spec, reading);
  return reading;
}

/** Reads the present content of the config `name`. */
export function findPage(view: ClusterView, name: string): Reading {
  const spec = view.configByName(name)?.spec;
  if (spec?.Name === name) return readPage(spec);
  return { fault: `does not exist: make it with "tscluster config create ${name} FILE"` };
}

/** Says why the route shows the default page in place of its own. A rollback can lead there. */
export function explainDefaultPage(view: ClusterView, route: Route): string | undefined {
  const fault = route.errorPage === undefined ? undefined : findPage(view, route.errorPage).fault;
  return fault && `route ${routeAddress(route)} has the default error page, because config ${route.errorPage} ${fault}`;
}
