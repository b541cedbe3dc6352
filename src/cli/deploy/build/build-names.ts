/**
 * Keeps apart the builds of deploys that share a daemon. Another deploy can move an image's name at
 * any time, so each build also gets a name of its own until it has been uploaded.
 */
import { builtAsLabel, ownImageDomain } from '../../../model/images/stored-image.ts'

const repository = `${ownImageDomain}/build`
/** A build name older than this was left behind by an interrupted deploy. */
const leftAfterMs = 86_400_000

export function newBuildName(): string {
  return `${repository}:${Date.now()}-${crypto.randomUUID().slice(0, 8)}`
}

/** A failure only leaves the name to a later `removeOldBuilds`. */
export async function removeBuildName(tool: string, name: string): Promise<void> {
  await ask(tool, ['rmi', name])
}

/** The id of the image that has this name now; `''` if there is none. */
export async function imageIdOf(tool: string, name: string): Promise<string> {
  return (await ask(tool, ['image', 'inspect', '--format', '{{.Id}}', '--', name])).output
}

/**
 * Removes earlier builds of `image`, except those that have another name or a container.
 * `replacedId` is the image that had the name before this build. Returns the reason if it fails.
 */
export async function removeOldBuilds(
  tool: string,
  image: string,
  replacedId: string,
): Promise<string | undefined> {
  for (const tag of await tagsOf(tool, repository))
    if (Date.now() - Number.parseInt(tag, 10) > leftAfterMs)
      await removeBuildName(tool, `${repository}:${tag}`)
  const names = await ask(tool, ['image', 'inspect', '--format', '{{.RepoTags}}', replacedId])
  if (names.output === '[]') await ask(tool, ['rmi', replacedId])
  // The classic builder's last steps have the label before they have a name.
  const filters = ['--filter', `label=${builtAsLabel}=${image}`, '--filter', 'until=10m']
  const { error } = await ask(tool, ['image', 'prune', '--force', ...filters])
  return error?.includes('already running') ? undefined : error
}

/**
 * Names the stages of a build, and removes those of the service's older builds. The latest ones are
 * the next build's cache, and those before them may be in use by a build that runs meanwhile.
 */
export async function replaceStages(
  tool: string,
  service: string,
  ids: readonly string[],
): Promise<void> {
  const stages = `${ownImageDomain}/stages-${Bun.hash(service).toString(16)}`
  const nowMs = Date.now()
  for (const [at, id] of ids.entries()) await ask(tool, ['tag', id, `${stages}:${nowMs}-${at}`])
  const tags = await tagsOf(tool, stages)
  const timeOf = (tag: string) => Number.parseInt(tag, 10)
  const kept = [...new Set([nowMs, ...tags.map(timeOf)])].sort((a, b) => b - a).slice(0, 2)
  for (const tag of tags)
    if (!kept.includes(timeOf(tag))) await removeBuildName(tool, `${stages}:${tag}`)
}

/** Also detects podman installed as `docker`: Docker itself prints its name with a capital. */
export async function isPodman(tool: string): Promise<boolean> {
  return /^(podman|docker)\S* version/.test((await ask(tool, ['--version'])).output)
}

/** podman also lists the other names of the repository's images. */
async function tagsOf(tool: string, name: string): Promise<string[]> {
  const { output } = await ask(tool, ['images', '--format', '{{.Repository}}:{{.Tag}}', name])
  return output
    .split('\n')
    .flatMap(one => (one.startsWith(`${name}:`) ? one.slice(name.length + 1) : []))
}

async function ask(tool: string, args: string[]): Promise<{ output: string; error?: string }> {
  const child = Bun.spawn([tool, ...args], { stderr: 'pipe' })
  const [output, message, code] = await Promise.all([
    child.stdout.text(),
    child.stderr.text(),
    child.exited,
  ])
  if (code === 0) return { output: output.trim() }
  return { output: '', error: message.trim() || `exit code ${code}` }
}
