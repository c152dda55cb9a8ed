/** Says why a task refuses connections on a port. Pure. */

/** The cause of a closed port, and its remedy. */
export function describeClosedPort(port: number): string {
  return `port ${port} is closed: the program has to listen on 0.0.0.0:${port}, not on 127.0.0.1 or another port`;
}
