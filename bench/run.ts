/** `npm run bench -- NAME [FLAGS]` runs a benchmark. Without a name, it lists them. */
import { join } from 'node:path'
import { benchmarks } from './names.ts'

const [name, ...flags] = process.argv.slice(2)
const usage = [
  'Usage: npm run bench -- NAME [FLAGS]\n',
  ...Object.entries(benchmarks).map(([name, subject]) => `  ${name.padEnd(14)}${subject}`),
  '\nbench/README.md has the flags of each benchmark, and the programs that it needs.',
].join('\n')

if (name === undefined || process.argv.includes('--help')) {
  console.log(usage)
} else if (Object.hasOwn(benchmarks, name)) {
  const program = join(import.meta.dir, `${name}.ts`)
  const child = Bun.spawn([process.execPath, program, ...flags], {
    stdio: ['inherit', 'inherit', 'inherit'],
  })
  for (const signal of ['SIGINT', 'SIGTERM'] as const) process.on(signal, () => child.kill(signal))
  process.exitCode = await child.exited
} else {
  console.error(`There is no benchmark named ${name}.\n\n${usage}`)
  process.exitCode = 2
}
