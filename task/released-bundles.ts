// The bundler settings of krg 0.1.0. Its task checkpoints identify a program only by the hash of the bundle, so
// the only proof that the source is unchanged is to build the same bundle again (bundle.ts). The inline source
// map makes every character below part of that hash, including the comments: never edit these texts.

/** The settings in which the bundles of two releases differ. */
export interface BundleRecipe {
  /** esbuild's `target`. */
  readonly target: string;
  /** The module `krg/task`. */
  readonly api: { readonly contents: string | Buffer; readonly loader: 'js' | 'ts' };
  /** Whether a symbolic link to the entry file is resolved before the paths in the bundle are computed. */
  readonly resolvesEntry: boolean;
}

const API_2BFDA3876 = `"use strict";
// The public API that a task imports as \`krg/task\`. A task is a JavaScript program that keeps its state in
// one serializable value, and krg migrates the task by sending that value to another machine. This file is
// bundled into every task, so the file has no imports and no behavior. See docs/guide/tasks.md.
Object.defineProperty(exports, "__esModule", { value: true });
exports.defineTask = defineTask;
exports.codec = codec;
/** Infers a task's types: \`export default defineTask({ init, run })\`. */
function defineTask(task) {
    return task;
}
/**
 * Infers a codec's types:
 *
 *   codec({ type: Parser, toState: (parser) => parser.text, fromState: (text) => new Parser(text) })
 */
function codec(given) {
    return given;
}
//# sourceMappingURL=define.js.map`;

const API_B908F759 = `"use strict";
// What a user's task imports as krg/task: the shape of a task and of what its run() is given. Nothing here
// does anything: it is bundled into every task, so it imports nothing.
Object.defineProperty(exports, "__esModule", { value: true });
exports.defineTask = defineTask;
exports.codec = codec;
/** Gives a task its types; \`export default defineTask({ init, run })\`. */
function defineTask(task) {
    return task;
}
/**
 * A codec with its types: \`codec({ type: Parser, toState: (parser) => parser.text, fromState: (text) => new
 * Parser(text) })\`.
 */
function codec(given) {
    return given;
}
//# sourceMappingURL=define.js.map`;

/** The recipes of the two commits that were released as 0.1.0, newest first. */
export const RELEASED_RECIPES: readonly BundleRecipe[] = [
  { target: 'node26', api: { contents: API_2BFDA3876, loader: 'js' }, resolvesEntry: true },
  { target: 'node20', api: { contents: API_B908F759, loader: 'js' }, resolvesEntry: false },
];
