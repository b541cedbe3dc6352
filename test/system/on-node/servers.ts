/** Starts fnd with a chosen version of Node on its PATH. */
import { binary, Fnd } from '../../e2e/fnd.ts'
import { condaBinDir } from '../conda.ts'

/**
 * Node 20 has only asynchronous module hooks, and the newest has deprecated those.
 * The two between them have synchronous hooks with faults. Ubuntu 26.04 ships such a version.
 */
export const nodeSpecs = ['nodejs=20', 'nodejs=22.22.2', 'nodejs=24.10', 'nodejs']

/** `spec` names conda-forge's package; without one, the server has no Node at all. */
export async function startWithNode(spec: string | undefined, fnd = new Fnd(patient)) {
  const path = spec === undefined ? fnd.dir : await condaBinDir(spec)
  await fnd.start('env', [`PATH=${path}`, binary])
  return fnd
}

export const patient = { FND_HOT_START_TIMEOUT_MSECS: '60000', FND_DOCKER_HOST: 'none' }
