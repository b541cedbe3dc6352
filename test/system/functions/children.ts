/** A function that runs programs in every way, and returns the exit codes that were wrong. */

const source = `
  import { execFile, execSync, spawnSync } from 'node:child_process'
  import { once } from 'node:events'
  import { readdirSync } from 'node:fs'
  import { isMainThread, parentPort, Worker, workerData } from 'node:worker_threads'

  const ways = {
    execFile: script => new Promise(done => execFile('sh', ['-c', script], e => done(e?.code))),
    spawnSync: script => spawnSync('sh', ['-c', script]).status,
    'Bun.spawn': script => Bun.spawn(['sh', '-c', script]).exited,
    'Bun.spawnSync': script => Bun.spawnSync(['sh', '-c', script]).exitCode,
  }

  /** Runs that many programs in each way. */
  async function run(count, leavesOrphans) {
    const result = { programs: 0, wrong: [] }
    await Promise.all(Object.entries(ways).map(async ([name, way]) => {
      for (let n = 0; n < count; n++) {
        const code = 1 + (n % 100)
        const orphan = leavesOrphans && n % 10 === 0 ? '(true &); ' : ''
        const got = await Promise.try(way, orphan + 'exit ' + code).catch(String)
        result.programs += 1
        if (got !== code) result.wrong.push(name + ': ' + got + ' instead of ' + code)
        await new Promise(setImmediate)
      }
    }))
    return result
  }

  if (!isMainThread) run(...workerData).then(result => parentPort.postMessage(result))

  const actions = {
    run,
    runInThread: async (...workerData) =>
      (await once(new Worker(import.meta.filename, { workerData }), 'message'))[0],
    pid: () => process.pid,
    countProcesses: () => readdirSync('/proc').filter(Number).length,
    leaveOrphans: () =>
      execSync('for n in 1 2 3; do (sleep 600 >/dev/null 2>&1 & echo $!); done')
        .toString().trim().split('\\n').map(Number),
    kill: (...pids) => pids.map(pid => process.kill(pid, 'SIGKILL')),
  }

  export async function POST(request) {
    const [name, ...args] = await request.json()
    return Response.json(await actions[name](...args))
  }`

export const spawner = { source }

export interface Runs {
  readonly programs: number
  readonly wrong: readonly string[]
}

export async function act<T>(url: string, name: string, ...args: unknown[]): Promise<T> {
  const response = await fetch(url, { method: 'POST', body: JSON.stringify([name, ...args]) })
  const text = await response.text()
  if (!response.ok) throw new Error(`${name} got the status ${response.status}: ${text}`)
  return JSON.parse(text)
}
