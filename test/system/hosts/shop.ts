/** A Dockerfile's service that reaches PostgreSQL by its name, and what happens to the two. */
import { expect } from 'bun:test'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { buffer } from 'node:stream/consumers'
import { binary } from '../../e2e/fnd.ts'
import { until } from '../../until.ts'
import { serviceImageOf } from '../docker/service-images.ts'
import { Section } from '../manual/section.ts'
import type { RootShell } from '../service/root-shell.ts'
import { binaryOf, lastRelease } from '../upgrade/releases.ts'

export type Tool = 'docker' | 'podman'

const waitMs = 300_000
/** A plain command is outside the machine's cgroups, where podman cannot build. */
const deploy = 'cd shop; systemd-run --quiet --wait --pipe --same-dir -E HOME fnd deploy'
const dataDir = '/var/lib/postgresql/data'

const project = `name: shop
isolated: true
functions:
  db:
    image: postgres:15
    pull: never
    volumes: [${dataDir}]
    tcp: [5432]
    start_timeout: 300
    config: { POSTGRES_PASSWORD: secret }
  web:
    code: web
    dockerfile: Dockerfile
    port: 80
    start_timeout: 300
    min_instances: 1
    config: { PGPASSWORD: secret }
`
const dockerfile = `FROM postgres:15 AS pages
COPY index.html /www/
COPY sql /www/cgi-bin/
RUN chmod +x /www/cgi-bin/sql
FROM postgres:15
COPY --from=pages /www /www
STOPSIGNAL SIGTERM
CMD ["httpd", "-f", "-h", "/www"]
`
const sqlScript = `#!/bin/sh
printf 'Content-Type: text/plain\\r\\n\\r\\n'
psql -h db -U postgres -qAt -c "$(head -c "$CONTENT_LENGTH")" 2>&1
`
const heldStop = `[Service]
ExecStop=/bin/sh -c 'until [ -e /run/may-stop ]; do sleep 0.1; done'
`

/** Writes the base image into `scratch`. Returns the files that /root needs, by their names. */
export async function prepareFiles(scratch: string): Promise<Record<string, string>> {
  const image = join(scratch, 'postgres.tar')
  writeFileSync(image, await buffer(serviceImageOf('postgres').tar))
  const released = await binaryOf(lastRelease)
  return { fnd: binary, released, 'postgres.tar': image }
}

export class Shop {
  readonly #machine: RootShell
  readonly #tool: Tool
  #orders = 0

  constructor(machine: RootShell, tool: Tool) {
    this.#machine = machine
    this.#tool = tool
  }

  readonly installLastRelease = async (): Promise<void> => {
    const [machine, tool] = [this.#machine, this.#tool]
    if (tool === 'docker') await machine.run('systemctl enable --now docker')
    await machine.run('./released service install')
    if (tool === 'podman')
      await machine.run(new Section('topics/containers.md', 'podman').block('podman.socket'))
    // podman's import takes one variable for each ENV.
    const changes = serviceImageOf('postgres').changes.flatMap(one =>
      one.replace(/(?<!ENV) (?=\w+=)/g, '\nENV ').split('\n'),
    )
    const flags = [...changes, 'STOPSIGNAL SIGINT'].map(change => `-c '${change}'`).join(' ')
    await machine.run(`${tool} import ${flags} postgres.tar postgres:15`)
  }

  readonly deploy = async (): Promise<void> => {
    const files = {
      'app.yaml': project,
      'web/Dockerfile': dockerfile,
      'web/sql': sqlScript,
      'web/index.html': 'first',
    }
    for (const [path, text] of Object.entries(files))
      await this.#machine.write(`shop/${path}`, text)
    await this.#machine.run(deploy)
    expect(await this.#query('CREATE TABLE orders (id serial)')).toBe('')
    await this.order()
  }

  readonly upgrade = (): Promise<void> =>
    this.#keepsDatabase(() => this.#machine.run('./fnd service install'))

  readonly runDoctor = async (): Promise<void> => {
    const report = await this.#machine.run('fnd doctor')
    console.log(report.replace(/^ +ok .*\n?/gm, ''))
    for (const check of ['container', 'isolation', 'isolation: memory', 'firewall between apps'])
      expect(report).toContain(`ok    ${check}: `)
    expect(await this.#machine.run('fnd apps show shop')).not.toContain('not in force')
  }

  readonly deployAgain = (): Promise<void> =>
    this.#keepsDatabase(async () => {
      await this.#machine.run('echo -n sample-key | fnd secrets set shop/web KEY')
      await this.#machine.run(`echo second > shop/web/index.html; ${deploy}`)
      expect(await this.#machine.run('curl -fsS 127.0.0.1:8080/t/shop/web/')).toBe('second')
      expect(await this.#machine.run('journalctl -a -o cat')).not.toContain('sample-key')
    })

  /** The volume has so many files that fnd watches it with fanotify, where it can. */
  readonly restoreSnapshot = async (): Promise<void> => {
    const machine = this.#machine
    const tables = "SELECT format('CREATE TABLE t%s ()', n) FROM generate_series(1, 1100) n"
    const loop = `DO $$ DECLARE s text; BEGIN FOR s IN ${tables} LOOP EXECUTE s; END LOOP; END $$`
    expect(await this.#query(loop)).toBe('')
    const files = await machine.run('find /var/lib/fnd/volumes/*/*/files -type f | wc -l')
    expect(Number(files)).toBeGreaterThan(2000)
    const { number } = JSON.parse(await machine.run('fnd volumes snapshot shop/db --json'))
    expect(await this.#query('DELETE FROM orders')).toBe('')
    await machine.run(`fnd volumes restore shop/db ${number} --yes`)
    await this.order()
  }

  readonly killFnd = (): Promise<void> =>
    this.#keepsDatabase(() => this.#machine.run('kill -9 $(systemctl show fnd -P MainPID)'))

  /**
   * A stop can meet the start of a container, such as a spare holder. systemd delays that start
   * until fnd has exited if the container's scope is ordered directly against fnd's unit.
   */
  readonly stopFnd = async (): Promise<void> => {
    const machine = this.#machine
    await machine.write('/run/systemd/system/fnd.service.d/held-stop.conf', heldStop)
    await machine.run('systemctl daemon-reload; systemctl stop --no-block fnd')
    expect(await machine.run('fnd exec shop/web -- echo started')).toContain('started')
    expect(await machine.run('systemctl show fnd -P ActiveState')).toBe('deactivating')
    await machine.run('touch /run/may-stop; systemctl stop fnd')
    expect(await machine.run(`${this.#tool} ps -aq 2> /dev/null`)).toBe('')
    expect(await machine.run('systemctl show fnd -P Result')).toBe('success')
  }

  /** Adds a row as soon as the database responds, and expects all earlier rows. */
  async order(): Promise<void> {
    await until(async () => (await this.#query('SELECT 1')) === '1', 'web reaches db', waitMs)
    this.#orders += 1
    const sql = 'INSERT INTO orders DEFAULT VALUES; SELECT count(*) FROM orders'
    expect(await this.#query(sql)).toBe(String(this.#orders))
  }

  async #keepsDatabase(event: () => Promise<unknown>): Promise<void> {
    const readStart = () => this.#query('SELECT pg_postmaster_start_time()')
    const before = await readStart()
    expect(before).toMatch(/^\d{4}-/)
    await event()
    await this.order()
    expect(await readStart()).toBe(before)
  }

  async #query(sql: string): Promise<string> {
    const request = 'curl -sS -m 120 --data-binary @- 127.0.0.1:8080/t/shop/web/cgi-bin/sql'
    return (await this.#machine.attempt(request, new Blob([sql]))).text
  }
}
