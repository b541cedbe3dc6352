/** Takes one step after another on a site, and compares each result with the model. */
import { until } from '../../until.ts'
import {
  type Action,
  actionOf,
  type Deploy,
  firstDeployOf,
  type Source,
  sourceAfter,
} from './actions.ts'
import {
  compareJobs,
  compareProcesses,
  compareResponses,
  compareResults,
  compareStatus,
  type Difference,
} from './compare.ts'
import { outcomesOf } from './model/outcomes.ts'
import { emptyModel, type Model, type Outcome, runningNamesOf } from './model/state.ts'
import { Performer } from './perform.ts'
import { Site } from './site.ts'
import type { Setup, Step } from './steps.ts'
import { hostNameOf } from './workloads.ts'

/** How long the site may take to reach the promised state by itself. */
const patienceMs = 30_000

export interface OperatorOptions {
  readonly setup: Setup
  /** The executable under test. */
  readonly program: string
  /** The nodes start with this executable instead, until a step upgrades them. */
  readonly formerProgram?: string | undefined
}

export class DifferenceError extends Error {
  readonly differences: readonly Difference[]

  constructor(differences: readonly Difference[]) {
    super(differences.map(({ text }) => text).join('\n'))
    this.differences = differences
  }
}

type Comparison = (outcome: Outcome) => Difference[]

export class Operator implements AsyncDisposable {
  readonly site: Site
  readonly #options: OperatorOptions
  readonly #performer: Performer
  /** Every state that fits all that was seen. They can differ in what a rollback will do. */
  #models: Model[]
  #outcomes: Outcome[] = []
  readonly #firstAction: Action
  #source: Source
  #number = 2
  /** The number of the last release. */
  #newest = 0
  readonly #hosts = new Set<number>()

  constructor(options: OperatorOptions) {
    const { setup, program, formerProgram } = options
    const first = firstDeployOf(setup.workload)
    this.#options = options
    this.site = new Site(setup)
    this.#performer = new Performer(this.site, program)
    this.#models = [emptyModel(setup, formerProgram === undefined ? 0 : setup.nodes)]
    this.#firstAction = first
    this.#source = first.source
  }

  /** Starts the nodes, and makes the first deploy. */
  async start(): Promise<void> {
    await this.site.start(this.#options.formerProgram ?? this.#options.program)
    await this.#act(this.#firstAction, false)
  }

  allows(step: Step): boolean {
    const action = actionOf(step, this.#source, this.#number, this.#newest)
    return this.#models.every(model => outcomesOf(model, action).length > 0)
  }

  async take(step: Step): Promise<void> {
    const action = actionOf(step, this.#source, this.#number, this.#newest)
    this.#source = sourceAfter(action, this.#source)
    this.site.entry = this.#number % this.site.setup.nodes
    this.#number += step.kind === 'pair' ? 2 : 1
    await this.#act(action, step.isQuiet === true)
  }

  async #act(action: Action, isQuiet: boolean): Promise<void> {
    const { site } = this
    this.#outcomes = this.#models.flatMap(model => outcomesOf(model, action))
    this.#hosts.add(this.#source.host)
    site.transcript = []
    site.gate.beginStep()
    const before = site.look()
    const results = await this.#performer.perform(action)
    const atExit = site.look()
    this.#narrow(outcome => compareResults(outcome, results))
    if (waitsForItsResult(action) && results.every(({ code }) => code === 0)) {
      this.#narrow(outcome =>
        compareProcesses(outcome, before, atExit).filter(one => one.subject === 'missing'),
      )
    }
    await this.#narrowSoon(() => {
      const now = site.look()
      return outcome => compareProcesses(outcome, before, now)
    })
    this.#narrow(outcome => compareJobs(outcome, deploysOf(action), site.gate.starts))
    this.#narrow(() => site.overlaps.map(text => ({ subject: 'processes', text })))
    if (!isQuiet) await this.#visit()
    this.#newest = await site.findNewestRelease()
    for (const { model } of this.#outcomes) model.numbers[this.#newest] = model.releases.length - 1
    const models = this.#outcomes.map(({ model }) => model)
    this.#models = [...new Map(models.map(model => [JSON.stringify(model), model])).values()]
  }

  /** Asks for the status, sends requests, and makes a write. */
  async #visit(): Promise<void> {
    const { site } = this
    await this.#narrowSoon(async () => {
      const status = await site.run('status --json')
      site.transcript.pop()
      return ({ model }) => compareStatus(model, status)
    })
    const { url } = site.machine().fnd
    const hosts = new Map<number, string>()
    for (const host of this.#hosts) hosts.set(host, await call(url, host))
    const ports = await Promise.all(site.ports.map(port => call(`http://127.0.0.1:${port}`)))
    this.#narrow(({ model }) => compareResponses(model, { hosts, ports }))

    const { model } = this.#outcomes[0] as Outcome
    if (!['web', 'db'].every(name => runningNamesOf(model).includes(name))) return
    const body = await call(url, model.app.host, `?${this.#number}`)
    const refusal: Difference = { subject: 'requests', text: `a write got ${body}` }
    this.#narrow(() => (body.startsWith('web ') ? [] : [refusal]))
    for (const data of new Set(this.#outcomes.map(one => one.model.data))) {
      data.rows.push(this.#number)
      if (model.workload === 'compose') data.uploads.push(this.#number)
    }
  }

  #differencesOf(compare: Comparison): Difference[][] {
    return this.#outcomes.map(outcome => compare(outcome))
  }

  /** Keeps the outcomes that fit. If there is none, it reports the closest. */
  #narrow(compare: Comparison): void {
    const differences = this.#differencesOf(compare)
    this.#outcomes = this.#outcomes.filter((_, at) => differences[at]?.length === 0)
    if (this.#outcomes.length > 0) return
    throw new DifferenceError(differences.sort((a, b) => a.length - b.length)[0] ?? [])
  }

  /** Looks again until an outcome fits, or the patience ends. */
  async #narrowSoon(look: () => Comparison | Promise<Comparison>): Promise<void> {
    const endMs = performance.now() + patienceMs
    const settled = await until(
      async () => {
        const compare = await look()
        const fits = this.#differencesOf(compare).some(list => list.length === 0)
        return (fits || performance.now() > endMs) && compare
      },
      'a look at the site ends',
      Number.POSITIVE_INFINITY,
    )
    this.#narrow(settled)
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.site[Symbol.asyncDispose]()
  }
}

/** Such a command may exit with 0 only when the promised processes run. */
function waitsForItsResult({ kind }: Action): boolean {
  return /^(?:deploy|rollback.*|restart|start|restore|config|secret)$/.test(kind)
}

function deploysOf(action: Action): Deploy[] {
  const actions: readonly Action[] = action.kind === 'pair' ? action.actions : [action]
  return actions.filter(one => one.kind === 'deploy')
}

/** Returns the body of a successful response, or else the status, or `closed`. */
async function call(url: string, host?: number, query = ''): Promise<string> {
  const headers = host === undefined ? {} : { host: hostNameOf(host) }
  const signal = AbortSignal.timeout(30_000)
  try {
    const response = await fetch(`${url}/cgi-bin/call${query}`, {
      headers,
      signal,
      keepalive: false,
    })
    const body = await response.text()
    return response.ok ? body : String(response.status)
  } catch {
    return signal.aborted ? 'no response' : 'closed'
  }
}
