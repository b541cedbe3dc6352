/** Runs the autoscaling script of the manual, which needs jq, against a mock cluster. */
import { expect, test } from 'bun:test'
import { mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Glob } from 'bun'
import { scaleApi } from '../../../src/api/cluster/scale.ts'
import type { ScaleReport } from '../../../src/status/scale.ts'
import { ClusterFixture } from '../../api/cluster-fixture.ts'
import { openApi, serveApi, token } from '../../api/harness.ts'
import { bareEnv, cliBinary } from '../../cli/run-cli.ts'

function findScripts(): string[] {
  const pages = new Glob('**/*.md').scanSync({
    cwd: join(import.meta.dir, '../../../docs'),
    absolute: true,
  })
  return [...pages]
    .flatMap(page => [...readFileSync(page, 'utf8').matchAll(/^```sh\n(#!\/bin\/sh\n.*?)^```/gms)])
    .map(([, script = '']) => script)
    .filter(script => script.includes('resize-group'))
}

test('the script adds and removes nodes as the autoscaling hint says', async () => {
  const [script = '', ...others] = findScripts()
  expect(script).not.toBe('')
  expect(others).toEqual([])

  const cluster = new ClusterFixture()
  let scale: ScaleReport = {
    hint: 'steady',
    wanted: 3,
    there: 3,
    nodes: [],
    reasons: [{ code: 'missing', message: 'n3 did not respond' }],
    missing: [{ id: 3, name: 'n3' }],
  }
  await using api = await openApi({ cluster, features: [scaleApi(async () => scale)] })
  await using listener = serveApi(api)
  const dir = mkdtempSync(join(tmpdir(), 'fnd-scale-script-'))
  try {
    symlinkSync(cliBinary, join(dir, 'fnd'))
    writeFileSync(join(dir, 'resize-group'), '#!/bin/sh\necho "$@" >> sizes\n', { mode: 0o755 })
    writeFileSync(join(dir, 'follow'), script, { mode: 0o755 })
    const server = { url: `http://127.0.0.1:${listener.port}`, token }
    const env = { ...bareEnv({ server }), PATH: `${dir}:${process.env.PATH}` }
    const hints = [
      ['steady', 3],
      ['out', 4],
      ['in', 2],
    ] as const
    for (const [hint, wanted] of hints) {
      scale = { ...scale, hint, wanted }
      expect(await Bun.spawn([join(dir, 'follow')], { env, cwd: dir }).exited).toBe(0)
    }
    expect(readFileSync(join(dir, 'sizes'), 'utf8')).toBe('4\n')
    expect(cluster.asked).toEqual(['remove 3'])
  } finally {
    rmSync(dir, { recursive: true })
  }
})
