import { expect, test } from 'bun:test'
import { withPipefail } from '../../src/processes/pipefail.ts'

function run(script: string, path = process.env.PATH) {
  const child = Bun.spawnSync(['/bin/sh', '-c', script], { env: { PATH: path, WORD: 'a b' } })
  return { code: child.exitCode, stdout: `${child.stdout}`, stderr: `${child.stderr}` }
}

/** Takes the branch for a shell without `pipefail`, whichever shell this machine has. */
function withoutOption(line: string): string {
  return withPipefail(line).replace('(set -o pipefail)', 'false')
}

const simpleLines: [line: string, code: number, stdout: string][] = [
  ['echo one | cat', 0, 'one\n'],
  ["sh -c 'echo part; exit 3' | cat", 3, 'part\n'],
  ["echo one | sh -c 'cat; exit 4' | cat", 4, 'one\n'],
  ['exit 5 | cat', 5, ''],
  ['false | cat && echo done', 1, ''],
  ['false | cat || echo failed', 0, 'failed\n'],
  ['false | cat; echo $?', 0, '1\n'],
  ['set -e; false | cat; echo not reached', 1, ''],
  ['set -e\nX=1\necho $X |\n  cat\necho two | cat\n', 0, '1\ntwo\n'],
  ['cd /; pwd | cat', 0, '/\n'],
  [`printf '%s|' "$WORD" 'it'\\''s;' a\\|b | cat`, 0, "a b|it's;|a|b|"],
  ['echo "day-$(echo 1)" $(echo 2; echo 3) | cat 2>&1 >| /dev/null', 0, ''],
  ['echo gone >&2 2>/dev/null | cat', 0, ''],
  ['echo late | cat & wait', 0, 'late\n'],
]

test.each(simpleLines)('%j ends with %d in any shell', (line, code, stdout) => {
  expect(run(withPipefail(line))).toMatchObject({ code, stdout })
  expect(withoutOption(line)).not.toContain('bash')
  expect(run(withoutOption(line))).toMatchObject({ code, stdout })
})

test.each([
  'for name in a; do false | cat; done',
  '(false | cat)',
  '{ false; } | cat',
  'x="$(false | cat)"',
  'x=`false | cat`',
  'false | cat # a comment',
])('%j needs the option or bash, and says so without them', line => {
  if (Bun.which('bash') !== null) expect(run(withoutOption(line)).code).toBe(1)
  const bare = run(withoutOption(line.replace('cat', ':')), '/nonexistent')
  expect(bare).toMatchObject({ code: 0, stderr: expect.stringContaining('will go unnoticed') })
})

test.each(['node digest.js', "psql -c 'SELECT a | b'", 'grep -E "a|b" x || true'])(
  '%j has no pipeline, and may run in an image without a shell',
  line => expect(withPipefail(line)).toBe(line),
)

test('a line that is no valid pipeline still fails', () => {
  for (const line of ['echo a |', '| cat', 'echo "a | cat'])
    expect(run(withoutOption(line)).code).not.toBe(0)
})
