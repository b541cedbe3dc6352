import { expect, test } from 'bun:test'
import { inFieldWords } from '../../src/cli/project/field-words.ts'

test.each([
  ['raise its limit with --memory', 'raise its limit with the field memory'],
  ['if it is slow, raise --start-timeout; if', 'if it is slow, raise the field start_timeout; if'],
  ["remove the ports with --tcp ''", 'remove the ports with tcp: []'],
  [
    'its entry point "a check --port 1" is skipped; pass --entrypoint a',
    'its entry point "a check --port 1" is skipped; set service_entrypoint: a',
  ],
  ['--exclude would remove it', 'the field exclude would remove it'],
  ['pass --tcp 5432; if it', 'set tcp: [5432]; if it'],
  ["deploy with --volume 'my data' --volume /srv/a", "deploy with volumes: ['my data', /srv/a]"],
  ['warning: --volume a.db creates a directory', 'warning: volumes: [a.db] creates a directory'],
  ['to switch, pass --runtime node', 'to switch, set runtime: node'],
  ['if it must be PID 1, pass --no-init', 'if it must be PID 1, set init: false'],
  ['if it expects /a/x, set --keep-prefix', 'if it expects /a/x, set keep_prefix: true'],
  ['kept as failed for its --keep-failed', 'kept as failed for its keep_failed'],
  [
    'check --entrypoint, --start or it',
    'check the field service_entrypoint, the field start or it',
  ],
  ['is wrong: fnd fns update a/b --health-path <path>', 'is wrong: set health_path: <path>'],
  [
    'Keep it with --volume, or use a database.',
    'Keep it with the field volumes, or use a database.',
  ],
])('%s', (text, expected) => {
  expect(inFieldWords(text)).toBe(expected)
})

test.each([
  'install and build the project first, or pass --build',
  "create the app's token with --host 'a.example'",
  'to deploy it anyway, pass --no-check',
  'left as it is; with --prune:',
  'have an admin run: fnd apps update shop --memory-quota 512MiB',
  'release of web: node migrate.js --port 3000',
  'release of web: schema check --config db.ts',
  'running: npm run check --target es2022',
  'web: mode: web service (Procfile): serve use --port 3000',
  'web: cargo check --target wasm failed with exit code 1',
  'to run it in each deploy, add to the Procfile: release: schema check --config db.ts',
  'run it once with: fnd exec APP/FN -- users add --host a',
  'left out: the schedule "@daily" for links check --timeout 5 in app.json, because it is',
  'it failed:\n  50%\rstart it with --port 3000',
  'it failed:\n  usage: start it with --port 3000',
])('%j stays', text => {
  expect(inFieldWords(text)).toBe(text)
})

test('a flag that the user has passed overrides the file, and so stays', () => {
  expect(inFieldWords('raise --memory', ['deploy', '--memory=64'])).toBe('raise --memory')
})
