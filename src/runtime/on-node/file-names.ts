/** The names of the programs that run a function on Node. They lie in one directory. */
export const nodeFileNames = {
  runtime: 'fnd-runtime.mjs',
  loader: 'fnd-loader.mjs',
  compiler: 'fnd-compiler.js',
} as const
