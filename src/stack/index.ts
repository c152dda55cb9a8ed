export type { Build } from './build.ts';
export type { StackPlan } from './convert.ts';
export { imageLabel } from './names.ts';
export { type LoadedStack, loadStack, locatedRefusal, planBuilds, planStack } from './read.ts';
export { renderStack } from './render.ts';
