/**
 * Returns the resident bytes of this process. On Linux, Node.js reads them from `/proc`, and throws
 * if that is hidden or no descriptor is free. This function then returns the peak, which needs no
 * file.
 */
export function measureMemory(): number {
  try {
    return process.memoryUsage.rss();
  } catch {
    return process.resourceUsage().maxRSS * 1024;
  }
}
