import { join } from 'node:path'
import { generated } from '../services/generate.ts'

/** Returns the path of conda-forge's `docker-compose`. */
export async function installCompose(): Promise<string> {
  const script = 'micromamba create -y -q -p "$PWD/env" -c conda-forge docker-compose=5.5.1'
  return join(await generated('compose', script), 'env/bin/docker-compose')
}
