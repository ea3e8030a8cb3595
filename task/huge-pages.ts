// Large pages for the states of a runner, by an environment variable that glibc reads when a program starts:
// to find new memory page by page takes the kernel longer than v8 takes to write a state into it.
const TUNABLES_VARIABLE = 'GLIBC_TUNABLES';
const HUGE_PAGE_TUNABLE = 'glibc.malloc.hugetlb=1';

/** An environment with the wish in it, behind those that are there. */
export function withHugePages(environment: NodeJS.ProcessEnv): NodeJS.ProcessEnv {
  const existing = environment[TUNABLES_VARIABLE];
  return {
    ...environment,
    [TUNABLES_VARIABLE]: existing === undefined ? HUGE_PAGE_TUNABLE : `${existing}:${HUGE_PAGE_TUNABLE}`,
  };
}

/** Takes it out again, for the task has the environment its user gave it. */
export function removeHugePageTunable(environment: NodeJS.ProcessEnv): void {
  const rest = environment[TUNABLES_VARIABLE]?.split(':').slice(0, -1).join(':') ?? '';
  if (rest === '') delete environment[TUNABLES_VARIABLE];
  else environment[TUNABLES_VARIABLE] = rest;
}
