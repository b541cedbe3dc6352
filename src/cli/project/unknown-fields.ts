/** Says what to write instead of a field that fnd does not know. Pure. */
import { nearNames } from '../../base/near.ts'

interface Pointer {
  /** What other platforms call it, in lower case and without punctuation. */
  readonly words: readonly string[]
  /** The pointer applies only where this field is accepted. */
  readonly beside: string
  /** By default, it suggests the field `beside`. */
  readonly advice?: string
}

const pointers: readonly Pointer[] = [
  { words: ['timezone', 'tz'], beside: 'zone' },
  { words: ['schedule'], beside: 'cron' },
  { words: ['env', 'environment', 'envvars', 'variables'], beside: 'config' },
  { words: ['command', 'startcommand', 'runcommand', 'run'], beside: 'start' },
  { words: ['buildcommand'], beside: 'build' },
  { words: ['context', 'sourcedir', 'rootdir'], beside: 'code' },
  { words: ['domain', 'domains', 'hostname', 'hostnames', 'hosts'], beside: 'host' },
  { words: ['cron', 'crons', 'cronjobs', 'jobs'], beside: 'schedules' },
  { words: ['mounts', 'storage'], beside: 'volumes' },
  { words: ['memlimit', 'resources'], beside: 'memory' },
  { words: ['internalport', 'httpport', 'containerport'], beside: 'port' },
  { words: ['environments'], beside: 'stages' },
  { words: ['apps', 'containers', 'accessories', 'databases'], beside: 'services' },
  {
    words: ['healthcheck', 'healthchecks', 'healthcheckpath', 'health', 'checks', 'readinessprobe'],
    beside: 'health_path',
    advice: 'write health_path, as in health_path: /up',
  },
  {
    words: ['replicas', 'numreplicas', 'instancecount', 'scale', 'formation'],
    beside: 'instances',
    advice: 'write instances for a web service, or processes for workers',
  },
  {
    words: ['ports', 'expose'],
    beside: 'port',
    advice:
      "write port for an image's HTTP port, tcp for private ports, or publish for public ones",
  },
  {
    words: ['release', 'releasecommand', 'predeploy', 'predeploycommand'],
    beside: 'commands',
    advice: 'add a release line to the Procfile, or for an image, write it under commands',
  },
  {
    words: ['worker', 'workers'],
    beside: 'commands',
    advice: 'add a line for each worker to the Procfile, or for an image, write it under commands',
  },
  {
    words: ['restart', 'restartpolicy'],
    beside: 'always_on',
    advice: 'fnd restarts a service that exits; see always_on',
  },
  { words: ['links'], beside: 'depends_on' },
  {
    words: ['secrets', 'secret'],
    beside: 'config',
    advice: 'secrets stay out of the file; set them with: fnd secrets set',
  },
  {
    words: ['envfile'],
    beside: 'config',
    advice: "store the file's variables with: fnd secrets set <app>/<service> --env-file <file>",
  },
]

/** `known` has the fields that are accepted in this place. */
export function adviceForField(key: string, known: readonly string[]): string | undefined {
  const word = key.toLowerCase().replace(/[^a-z]/g, '')
  const pointer = pointers.find(one => one.words.includes(word) && known.includes(one.beside))
  if (pointer !== undefined) return pointer.advice ?? `did you mean ${pointer.beside}?`
  const [near] = nearNames(key, known)
  return near && `did you mean ${near}?`
}

/** For a field of the app that may be meant for a service, which accepts the fields `inner`. */
export function adviceForMisplaced(key: string, inner: readonly string[]): string | undefined {
  const place = 'it belongs in an entry of services'
  if (inner.includes(key)) return place
  const advice = adviceForField(key, inner)
  return advice && `${place}; ${advice}`
}
