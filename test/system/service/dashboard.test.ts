/** Runs every query of the Grafana dashboard in a real Prometheus. Grafana itself is not run. */
import { expect, test } from 'bun:test'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { binary, Fnd } from '../../e2e/fnd.ts'
import { until } from '../../until.ts'

interface Dashboard {
  readonly panels: readonly { readonly targets?: readonly { readonly expr: string }[] }[]
  readonly templating: { readonly list: readonly { name: string; type: string; query: string }[] }
}

const path = join(import.meta.dir, '../../../packaging/grafana-dashboard.json')
const dashboard: Dashboard = JSON.parse(readFileSync(path, 'utf8'))
const values: Record<string, string> = {
  job: 'fnd',
  instance: '.+',
  app: '.+',
  __rate_interval: '1m',
}

/** `label_values` is Grafana's own; it has a value if this has a result. */
const variableQueries = dashboard.templating.list
  .filter(({ type }) => type === 'query')
  .map(({ query }) => query.replace(/^label_values\((.*), (\w+)\)$/, 'count by ($2) ($1)'))
const queries = [
  ...variableQueries,
  ...dashboard.panels.flatMap(({ targets = [] }) => targets.map(({ expr }) => expr)),
].map(query => query.replace(/\$(\w+)/g, (text, name) => values[name] ?? text))

const source = `export default { async fetch(request) {
  return new Response('', { status: Number(await request.text()) })
} }`

test('every query of the dashboard returns data', async () => {
  await using fnd = new Fnd({ FND_LISTEN: '127.0.0.1:8080', FND_HOT_START_TIMEOUT_MSECS: '60000' })
  await fnd.start('unshare', ['--net', 'sh', '-c', 'ip link set lo up && exec "$0"', binary])
  const inside = ['nsenter', '--net', '--target', String(fnd.pid)]
  const run = (...command: string[]) =>
    Bun.$`${inside} ${command}`.env({ ...fnd.environment, FND_URL: fnd.url }).cwd(fnd.dir)
  const config = {
    global: { scrape_interval: '500ms' },
    scrape_configs: [{ job_name: 'fnd', static_configs: [{ targets: ['127.0.0.1:8080'] }] }],
  }
  writeFileSync(join(fnd.dir, 'prometheus.yml'), JSON.stringify(config))
  await using _prometheus = Bun.spawn(
    [
      ...inside,
      'prometheus',
      '--config.file=prometheus.yml',
      `--storage.tsdb.path=${join(fnd.dir, 'tsdb')}`,
      '--web.listen-address=127.0.0.1:9090',
    ],
    { cwd: fnd.dir, stdout: 'ignore', stderr: 'ignore', killSignal: 'SIGKILL' },
  )
  writeFileSync(join(fnd.dir, 'job.js'), source)
  const { url } = await run(binary, 'deploy', 'job.js', '--json').json()
  const call = (status: string, ...headers: string[]) =>
    run('curl', '-s', '-d', status, url, ...headers.flatMap(line => ['-H', line])).quiet()
  await call('200', 'Fn-Invoke-Type: detached', 'Fnd-Delay: 1h')

  let empty = queries
  const haveData = async () => {
    await call('500')
    await call('200', 'Fn-Invoke-Type: detached')
    const urls = empty.map(
      query => `http://127.0.0.1:9090/api/v1/query?${new URLSearchParams({ query })}`,
    )
    const text = await run('curl', '-s', '-w', '\\n', ...urls)
      .nothrow()
      .text()
    const answers = text.split('\n')
    expect(answers.filter(answer => answer.includes('"status":"error"'))).toEqual([])
    empty = empty.filter((_, at) => !/"value":\[[\d.]+,"\d/.test(answers[at] ?? ''))
    // Prometheus takes seconds to find its targets; asking more often only costs CPU time.
    if (empty.length > 0) await Bun.sleep(500)
    return empty.length === 0
  }
  await until(haveData).finally(() => expect(empty).toEqual([]))
  expect(queries.length).toBeGreaterThan(25)
}, 120_000)
