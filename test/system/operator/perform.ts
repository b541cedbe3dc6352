/** Carries out actions on a site, with the commands that the manual names. */
import { until } from '../../until.ts'
import type { Action, Deploy, SingleAction } from './actions.ts'
import type { Result, Site } from './site.ts'
import type { Target } from './steps.ts'

export class Performer {
  readonly #site: Site
  /** The executable under test, to which an upgrade leads. */
  readonly #program: string
  #snapshot = 0
  #drained = 0

  constructor(site: Site, program: string) {
    this.#site = site
    this.#program = program
  }

  /** Returns the results of the commands whose exit codes the model predicts. */
  async perform(action: Action): Promise<Result[]> {
    if (action.kind !== 'pair') return this.#single(action, 'checkout')
    const [first, second] = action.actions
    const both = [this.#single(first, 'checkout'), this.#single(second, 'colleague')]
    return (await Promise.all(both)).flat()
  }

  async #single(action: SingleAction, checkout: string): Promise<Result[]> {
    const site = this.#site
    switch (action.kind) {
      case 'deploy':
        return [await this.#deploy(action, checkout)]
      case 'rollback':
      case 'restart':
      case 'stop':
      case 'start':
        return [await site.run(`${action.kind} ${pathOf(action.target)}`)]
      case 'rollback-to': {
        const line = `rollback shop --to ${action.release}`
        const first = await site.run(line)
        const before = site.look()
        const second = await site.run(line)
        const running = site.look().map(({ pid }) => pid)
        const ended = before.filter(one => one.service === 'db' && !running.includes(one.pid))
        if (ended.length > 0) throw new Error(`repeating fnd ${line} has restarted the database`)
        return [first, second]
      }
      case 'config':
      case 'secret': {
        const name = `${action.target === 'app' ? 'APP' : 'OWN'}_${action.kind.toUpperCase()}`
        const command = action.kind === 'config' ? 'config' : 'secrets'
        const [verb, value] = action.value === 0 ? ['unset', ''] : ['set', `=${action.value}`]
        return [await site.run(`${command} ${verb} ${pathOf(action.target)} ${name}${value}`)]
      }
      case 'promote': {
        const [newest] = await this.#json('versions shop/web')
        return [await site.run(`traffic shop/web v${newest.version}=100%`)]
      }
      case 'kill':
        for (const { service, pid } of site.look()) {
          if (service === action.target) process.kill(pid, 'SIGKILL')
        }
        return []
      case 'backup':
        return [await site.run('backup fnd.backup --force')]
      case 'restore':
        return [await site.run('restore fnd.backup --app shop --yes')]
      case 'snapshot': {
        const result = await site.run('volumes snapshot shop/db')
        this.#snapshot = Number(/snapshot (\d+)/.exec(result.stdout + result.stderr)?.[1])
        return [result]
      }
      case 'restore-snapshot':
        return [await site.run(`volumes restore shop/db ${this.#snapshot} --yes`)]
      default:
        return this.#changeNodes(action)
    }
  }

  async #deploy(deploy: Deploy, checkout: string): Promise<Result> {
    const site = this.#site
    const isCompose = site.setup.workload === 'compose'
    const hold = site.gate.prepare(deploy, !isCompose)
    const line = ['deploy', isCompose && 'compose.yaml', deploy.flag].filter(Boolean).join(' ')
    const { child, ended } = site.spawn(line, site.checkOut(deploy, checkout))
    if (hold === undefined) return ended
    await Promise.race([hold.reached, ended])
    child.kill(deploy.interrupt?.signal)
    const result = await ended
    hold.release()
    return result
  }

  async #changeNodes(action: SingleAction): Promise<Result[]> {
    const site = this.#site
    const nameOf = (at: number) => site.machine(at).name
    switch (action.kind) {
      case 'move':
        return [await site.run(`volumes move shop/${action.target} ${nameOf(action.node)}`)]
      case 'drain':
        if (site.setup.nodes === 1) return [await this.#drainBriefly()]
        this.#drained = action.node
        return [await site.run(`nodes drain ${nameOf(action.node)}`)]
      case 'undrain':
        return [await site.run(`nodes undrain ${nameOf(this.#drained)}`)]
      case 'crash':
        return this.#restartNode(action.node, 'SIGKILL', site.machine(action.node).program)
      case 'upgrade': {
        const at = site.machines.findIndex(one => one.program !== this.#program)
        return this.#restartNode(at, 'SIGTERM', this.#program)
      }
      case 'replace':
      case 'lose':
        return [await this.#replaceNode(action.node, action.kind === 'lose')]
      default:
        throw new Error(`the operator cannot perform ${action.kind}`)
    }
  }

  /** The command would wait for 30 s for volumes that cannot move, so the operator ends it. */
  async #drainBriefly(): Promise<Result> {
    const site = this.#site
    const { name, fnd } = site.machine()
    const isReady = async () => (await fetch(`${fnd.url}/readyz`)).ok
    await until(isReady, `${name} is ready`)
    const { child, ended } = site.spawn(`nodes drain ${name}`)
    await until(async () => !(await isReady()), `${name} is drained`)
    child.kill('SIGINT')
    await ended
    return site.run(`nodes undrain ${name}`)
  }

  async #restartNode(at: number, signal: NodeJS.Signals, program: string): Promise<Result[]> {
    const machine = this.#site.machine(at)
    await machine.fnd.stop(signal)
    machine.program = program
    await machine.fnd.start(program)
    await this.#site.untilJoined()
    return []
  }

  async #replaceNode(at: number, isLost: boolean): Promise<Result> {
    const site = this.#site
    const machine = site.machine(at)
    site.entry = (at + 1) % site.setup.nodes
    if (isLost) await this.#loseNode(at)
    const result = await site.run(`nodes rm ${machine.name}${isLost ? ' --force' : ''}`)
    if (result.code !== 0) return result
    await until(() => !machine.fnd.isRunning, `${machine.name} has left`)
    await site.addNode(at, machine.program, machine.daemon)
    // A node that is drained before its promotion would leave the cluster with two voters.
    const isVoter = async () =>
      (await site.machine(at).fnd.api('GET', '/fnd/v1/status')).cluster.role === 'voter'
    await until(isVoter, 'the new node is a voter', 60_000)
    return result
  }

  /** Writes since the last snapshot would be lost with the disk, so the operator takes one. */
  async #loseNode(at: number): Promise<void> {
    const site = this.#site
    const machine = site.machine(at)
    const volumes: { function: string; node_name: string }[] = await this.#json('volumes')
    const own = volumes.filter(one => one.node_name === machine.name)
    for (const volume of own) await this.#json(`volumes snapshot ${volume.function}`)
    await site.powerOff(machine)
    if (own.length === 0) return
    await this.#json(`volumes move-all ${machine.name} ${site.machine().name} --force --yes`)
  }

  async #json(line: string) {
    const { code, stdout } = await this.#site.run(`${line} --json`)
    if (code !== 0) throw new Error(`fnd ${line} exited with ${code}`)
    this.#site.transcript.pop()
    return JSON.parse(stdout)
  }
}

function pathOf(target: Target): string {
  return target === 'app' ? 'shop' : `shop/${target}`
}
