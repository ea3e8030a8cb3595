// The types of private-directory.cjs, for the tests.
export function privateDirectory(name: string, parent?: string): string;
