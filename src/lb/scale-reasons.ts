/** Why more or fewer machines, in an operator's words. */
import type { Finding, Lack } from './scale.ts'
import { periodS, periodsMax } from './usage.ts'

/** Shorter waits are not mentioned. */
const waitMsMin = 100

const fullTexts: Readonly<Record<Lack, string>> = {
  memory: 'memory for functions was full',
  cores: 'the cores were full',
  fnd: 'fnd itself was busy all the time',
}

export function reasonOf(finding: Finding): string {
  switch (finding.code) {
    case 'memory':
    case 'cores':
    case 'fnd': {
      const { code, nodes, nodesAsked, periods } = finding
      const where = `in the last ${timeOf(periods)} on ${nodes} of ${countOf(nodesAsked, 'node')}`
      return `${effectOf(finding)} ${where}: ${fullTexts[code]}`
    }
    case 'brief':
      return 'not on most nodes at once for one of the last two minutes'
    case 'uneven':
      return 'the other nodes had room'
    case 'missing':
      return `${finding.names.join(', ')} could not be asked`
    case 'voters':
      return votersText(finding.nodes)
    case 'changed':
      return (
        `nodes started, came or went ${timeOf(finding.periods)} ago: ` +
        `one may go after ${timeOf(periodsMax)} of quiet`
      )
    case 'load':
      return `${loadText(finding)}: too much`
    case 'quiet':
      return `no call lacked a place in the last ${timeOf(periodsMax)}, and ${loadText(finding)}`
  }
}

function effectOf({ waitMs, refused }: Extract<Finding, { refused: number }>): string {
  const waited = `waited up to ${(waitMs / 1000).toFixed(1)} s for a place`
  if (refused === 0) return waitMs < waitMsMin ? 'calls took turns' : `calls ${waited}`
  const others = waitMs < waitMsMin ? '' : `, others ${waited},`
  return `${countOf(refused, 'call')} found no place${others}`
}

function votersText(nodes: number): string {
  if (nodes === 0) return 'no node takes calls'
  if (nodes === 1) return 'one node is the least there can be'
  if (nodes === 2) return 'both nodes are voters: changes are kept on two disks'
  return `with fewer than ${nodes} nodes, fewer could be lost at the same time`
}

function loadText({ of, share, left }: Extract<Finding, { share: number }>): string {
  const percent = `${Math.round(100 * share)} %`
  const nodes = countOf(left, 'node')
  if (of === 'memory') return `${nodes} would have had ${percent} of their memory in use`
  if (of === 'cores') return `${nodes} would have had ${percent} of their cores busy`
  return `fnd would have been busy for ${percent} of the time on ${nodes}`
}

function timeOf(periods: number): string {
  const seconds = periods * periodS
  return seconds < 120 ? `${seconds} s` : `${Math.round(seconds / 60)} minutes`
}

function countOf(count: number, word: string): string {
  return `${count} ${word}${count === 1 ? '' : 's'}`
}
