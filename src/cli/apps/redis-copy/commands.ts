import type { CliCommand } from '../../session.ts'
import type { ExportFlags } from './export.ts'
import type { ImportFlags } from './import.ts'

const matchOption = ['--match <pattern>', 'only keys whose names match, as for SCAN'] as const

export function addRedisCopy(redis: CliCommand): void {
  redis
    .command('import')
    .description('copy the keys of a running Redis or Valkey, or of an exported file, into an app')
    .argument('<app>', 'app name')
    .argument(
      '<source>',
      'redis://user:password@host:port, rediss:// for TLS, a file of fnd redis export, or - to read either from standard input',
    )
    .option(...matchOption)
    .option('--replace', 'overwrite keys that the app already has')
    .option('--keep-existing', 'leave keys that the app already has')
    .option('--source-ca <file>', "the CA of the source's certificate")
    .option('--source-insecure', "do not verify the source's certificate")
    .example('fnd redis import shop redis://localhost:6379', 'every database, under its number')
    .example('fnd redis import shop redis://localhost:6379/1', 'database 1, into database 0')
    .example('fnd redis import shop shop.resp', 'a file of fnd redis export')
    .example("fnd redis import shop - --match 'bull:*' < url", "only BullMQ's queues")
    .run(async (session, app: string, source: string, flags: ImportFlags) =>
      (await import('./import.ts')).importKeys(session, app, source, flags),
    )
  redis
    .command('export')
    .description("write an app's keys to a file for fnd redis import or redis-cli --pipe")
    .argument('<app>', 'app name')
    .argument('<file>', 'output file, or - for standard output')
    .option(...matchOption)
    .option('--force', 'overwrite an existing file')
    .example('fnd redis export shop shop.resp', 'to a file')
    .example('fnd redis export shop - | redis-cli --pipe', 'into a running Redis')
    .run(async (session, app: string, file: string, flags: ExportFlags) =>
      (await import('./export.ts')).exportKeys(session, app, file, flags),
    )
}
