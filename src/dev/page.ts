/**
 * The page that a task serves on its published ports: its name, and a button that makes it fail.
 */
import type { IncomingMessage, ServerResponse } from 'node:http';

export interface PageOwner {
  /** The task's name, such as `web.2`. */
  readonly name: string;
  readonly node: string;
  /** The values that the page shows as they are, by label. */
  readonly facts: Readonly<Record<string, readonly string[]>>;
  write(line: string): void;
  exit(exitCode: number): void;
}

/**
 * Answers a request to a task. `POST /fail` ends the task with exit code 1; anything else gets the
 * page.
 */
export function answerFor(owner: PageOwner, request: IncomingMessage, response: ServerResponse): void {
  const { method = '', url = '/' } = request;
  owner.write(`${method} ${url}\n`);
  // Each connection carries one request, so that the next request goes to the next task.
  response.setHeader('Connection', 'close');
  if (url === '/fail' && method === 'POST') {
    response.end(`${owner.name} on ${owner.node} ends with exit code 1\n`);
    return owner.exit(1);
  }
  response.setHeader('Content-Type', 'text/html; charset=utf-8');
  response.end(pageOf(owner));
}

function pageOf({ name, node, facts }: PageOwner): string {
  const title = escape(`${name} on ${node}`);
  const lines = Object.entries(facts).flatMap(([label, values]) =>
    values.map((value, at) => `${(at === 0 ? label : '').padEnd(10)}${escape(value)}`),
  );
  // The empty icon keeps browsers from asking for one: that request would be another task's turn.
  return `<!doctype html>
<title>${title}</title>
<link rel="icon" href="data:,">
<h1>${title}</h1>
<pre>
${lines.join('\n')}
</pre>
<form method="post" action="/fail"><button>Fail with exit code 1</button></form>
`;
}

function escape(text: string): string {
  return text.replaceAll('&', '&amp;').replaceAll('<', '&lt;').replaceAll('>', '&gt;');
}
