// Makes malloc use huge pages in a task's runner process, through a tunable that glibc reads at startup. With
// small pages, faulting in a new buffer takes longer than V8 needs to serialize the task's state into the
// buffer.
const TUNABLES_VARIABLE = 'GLIBC_TUNABLES';
const HUGE_PAGE_TUNABLE = 'glibc.malloc.hugetlb=1';

/** Returns a copy of `environment` with the huge-page tunable appended to any existing tunables. */
export function withHugePages(environment: NodeJS.ProcessEnv): NodeJS.ProcessEnv {
  const existing = environment[TUNABLES_VARIABLE];
  return {
    ...environment,
    [TUNABLES_VARIABLE]: existing === undefined ? HUGE_PAGE_TUNABLE : `${existing}:${HUGE_PAGE_TUNABLE}`,
  };
}

/** Removes the tunable that withHugePages() added, so that the task sees the user's original environment. */
export function removeHugePageTunable(environment: NodeJS.ProcessEnv): void {
  const rest = environment[TUNABLES_VARIABLE]?.split(':').slice(0, -1).join(':') ?? '';
  if (rest === '') delete environment[TUNABLES_VARIABLE];
  else environment[TUNABLES_VARIABLE] = rest;
}
