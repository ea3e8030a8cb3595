// Lets TypeScript accept CSS imports. esbuild bundles the imported style sheets into one file.
declare module '*.css';
