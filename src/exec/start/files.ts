/** The steps that give a container the files of its project, and secrets as files. */

import { lstatSync } from 'node:fs'
import { join } from 'node:path'
import { FndError } from '../../base/errors.ts'
import { shellWord } from '../../base/shell-word.ts'
import { bundlePathOf, fileSecretPrefix } from '../../model/images/mounted-files.ts'
import { activeMountsOf } from '../../model/named-volumes/active.ts'
import type { Bundle } from '../../store/bundles/bundles.ts'
import type { FnSpec } from '../driver.ts'
import type { Step } from './starter.ts'

export interface FileSource {
  /** Fetches the bundle from another node if necessary, and verifies it. */
  ensure(hash: string): Promise<Bundle>
  readonly trees: { copy(hash: string, target: string, skipped: readonly string[]): Promise<void> }
}

function containerSettingsOf({ isService, image, service }: FnSpec): FnSpec['service'] {
  return isService && !image.startsWith('bundle:') ? service : undefined
}

export function fetchFiles(bundles: FileSource): Step {
  return {
    isWait: true,
    async run(spec) {
      const hash = containerSettingsOf(spec)?.files
      if (hash === undefined) return spec
      const { manifest, dir, base = dir } = await bundles.ensure(hash)
      if (manifest.kind !== 'files') throw refusal(`the bundle ${hash} has no files to mount`)
      const all = manifest.mounts.map((mount, index) => {
        const path = bundlePathOf(mount, index)
        const statIn = (layer: string) => lstatSync(join(layer, path), { throwIfNoEntry: false })
        return { ...mount, path, isFile: (statIn(dir) ?? statIn(base))?.isFile() === true }
      })
      // A volume at the same target receives the files itself, or has replaced them.
      const volumes = activeMountsOf(spec.volume?.mounts ?? [], all).map(({ target }) => target)
      const mounts = all.filter(({ target }) => !volumes.includes(target))
      const skipped = all.filter(one => !mounts.includes(one)).map(({ path }) => path)
      const copyTo = (dir: string) => bundles.trees.copy(hash, dir, skipped)
      if (mounts.length === 0) return spec
      return { ...spec, files: { mounts, copyTo } }
    },
  }
}

/** The Docker daemon stores variables on disk, so a secret that is a file is removed from them. */
export const moveSecretsToFiles: Step = {
  run(spec) {
    const wanted = Object.entries(containerSettingsOf(spec)?.secretFiles ?? {})
    const names = new Set(wanted.map(([, name]) => name))
    for (const { name } of spec.secrets ?? [])
      if (name.startsWith(fileSecretPrefix)) names.add(name)
    if (names.size === 0) return spec
    const secretFiles = wanted.sort().map(([target, name]) => {
      if (spec.secrets?.some(one => one.name === name))
        return { target, value: spec.env[name] ?? '' }
      const command = `fnd secrets set ${shellWord(`${spec.appName}/${spec.fnName}`)} ${name}`
      throw refusal(`the secret for its file ${target} is missing; set it with: ${command}`)
    })
    const env = Object.fromEntries(Object.entries(spec.env).filter(([name]) => !names.has(name)))
    return { ...spec, env, ...(wanted.length > 0 && { secretFiles }) }
  },
}

function refusal(reason: string): FndError {
  const failure = { cause: 'refused', reason, output: '' } as const
  return new FndError('init-failed', { detail: reason, failure })
}
