/** Reports what becomes of the files outside a volume when a request ends instances or workers. */

import { join } from 'node:path'
import { FndError } from '../../base/errors.ts'
import type { ClusterParts } from '../../cluster/parts.ts'
import type { ExecParts } from '../../exec/parts.ts'
import { served } from '../../model/deploys/rollout.ts'
import { keepsContainer } from '../../model/services/kept-container.ts'
import {
  pathsOutside,
  usesNamedVolumes,
  volumeSettings,
} from '../../model/volumes/volume-settings.ts'
import { type Notice, notice } from '../../model/warnings/notices.ts'
import type { WireDiscard } from '../../wire/services.ts'
import { adoptionNotices } from '../messages/path-notices.ts'
import { takenUploadsOf } from '../uploads/claims.ts'
import { type DataFile, discardNotice, type SearchDataFiles, shareDataFiles } from './discards.ts'
import type { Ending } from './endings.ts'
import { findOutsideFiles } from './outside-files.ts'
import { savedDirOf } from './saved-databases.ts'

/** All processes of these functions, or of all functions, on one node or on all. */
export interface EndedProcesses {
  readonly fnIds?: readonly string[] | undefined
  readonly node?: number | undefined
  /** The processes start again with the same mounts, so kept containers lose nothing. */
  readonly isRestart?: boolean
}

interface Finding {
  readonly notices: readonly Notice[]
  readonly database: WireDiscard | undefined
}

export class DiscardReview {
  readonly #cluster: ClusterParts
  readonly #exec: ExecParts
  readonly #dataDir: string
  readonly #search: SearchDataFiles

  constructor(cluster: ClusterParts, exec: ExecParts, dataDir: string) {
    this.#dataDir = dataDir
    this.#cluster = cluster
    this.#exec = exec
    this.#search = shareDataFiles(cluster, exec.driver.records)
  }

  /**
   * Returns the notices for the author of the request. With `asksFirst`, rejects with `FndError`
   * instead of letting a database be discarded.
   */
  async review(ended: readonly Ending[] | EndedProcesses, asksFirst: boolean): Promise<Notice[]> {
    const findings = await this.#find(ended)
    const warnings = findings.flatMap(({ database }) => database?.warning ?? [])
    if (asksFirst && warnings.length > 0)
      throw new FndError('discards-database', { message: warnings.join('\n') })
    return findings.flatMap(({ notices }) => notices)
  }

  async databases(ended: EndedProcesses): Promise<WireDiscard[]> {
    return (await this.#find(ended)).flatMap(({ database }) => database ?? [])
  }

  async #find(ended: readonly Ending[] | EndedProcesses): Promise<Finding[]> {
    const { specs, docker } = this.#exec
    const [endings, node] = 'length' in ended ? [ended] : [this.#endingsOf(ended), ended.node]
    const services = endings.filter(({ route }) => specs.isService(route))
    const images = endings.filter(({ route }) => docker.driver.takes(route.fn.image))
    const searches = services.map(({ route, types }) => ({ fnId: route.fn.id, types }))
    const all = searches.length === 0 ? [] : await this.#search(searches)
    const files = all.filter(file => node === undefined || file.node === node)
    return Promise.all([...new Set([...services, ...images])].map(one => this.#judge(one, files)))
  }

  #endingsOf({ fnIds, isRestart }: EndedProcesses): Ending[] {
    const { routes } = this.#cluster.store
    const all = fnIds?.flatMap(id => routes.fnById(id) ?? []) ?? [...routes.all()]
    return all.filter(({ fn }) => !(isRestart && keepsContainer(fn))).map(route => ({ route }))
  }

  /** Undefined for a node that may be too old to save the files. */
  #placeOfCopy({ app, fn }: Ending['route'], node: number): string | undefined {
    const { nodeId, state } = this.#cluster
    const dir = savedDirOf(app.name, fn.name)
    const name = state.nodes().find(({ id }) => id === node)?.name ?? node
    if (node !== nodeId)
      return state.clusterVersion() < 13 ? undefined : `${dir} of the data directory of ${name}`
    return join(this.#dataDir, dir) + (state.nodes().length > 1 ? ` on ${name}` : '')
  }

  async #judge({ route, after }: Ending, files: readonly DataFile[]): Promise<Finding> {
    const [cluster, exec] = [this.#cluster, this.#exec]
    const name = `${route.app.name}/${route.fn.name}`
    const { paths, mounts } = volumeSettings(after?.annotations)
    const uploads = takenUploadsOf(
      cluster,
      route,
      mounts.map(one => one.target),
    )
    const added = pathsOutside(paths, volumeSettings(served(route).fn.annotations).paths)
    const outsideFiles = await findOutsideFiles(
      { cluster, exec },
      { fnId: route.fn.id, paths: added },
    )
    const lost = files.filter(({ fnId, node, path }) => {
      const adopted = outsideFiles.filter(one => one.node === node).map(one => one.path)
      return fnId === route.fn.id && pathsOutside([path], [...adopted, ...uploads]).length > 0
    })
    const database = lost.find(file => file.isDatabase)
    const named = (database === undefined ? lost : [database]).map(file => file.path)
    const warning = discardNotice(
      name,
      named,
      paths,
      usesNamedVolumes((after ?? route.fn).annotations),
      database && this.#placeOfCopy(route, database.node),
    )
    const notices = lost.length === 0 ? [] : [notice('files-discarded', warning)]
    if (uploads.length > 0) {
      const message = `note: what ${name} writes to ${uploads.join(' and ')} is no longer discarded; a volume takes over the files of its running containers`
      notices.push(notice('files-adopted', message))
    }
    if (outsideFiles.length > 0) {
      const volume = cluster.store.state.volumes().find(one => one.name === name)
      notices.push(...adoptionNotices(name, outsideFiles, volume?.last?.sizes ?? {}))
    }
    const isContainer = exec.docker.driver.takes(served(route).fn.image)
    return {
      notices,
      database: database && {
        function: name,
        path: database.path,
        is_container: isContainer,
        warning,
      },
    }
  }
}
