export type { Build } from './build.ts';
export type { StackPlan } from './convert.ts';
export { type LoadedStack, loadStack, locatedRefusal, planBuilds, planStack } from './file/read.ts';
export { renderStack } from './file/render.ts';
export { imageLabel } from './names.ts';
