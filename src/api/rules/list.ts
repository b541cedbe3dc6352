/** The rules that every change passes, whichever route or command it comes from. */

import type { Notice } from '../../model/warnings/notices.ts'
import type { NetworkSurvey } from '../../network/survey.ts'
import type { Rules } from '../access/admin-request.ts'
import { uniqueAliases } from './aliases.ts'
import { allowedApps } from './allowed-apps.ts'
import { endedCanary, endingSteps, oneVersion } from './canaries.ts'
import { memoryLimit, replacedPort, restrictsContainer } from './containers.ts'
import { databaseRestarts } from './database-restarts.ts'
import { fetchPublishedBundles, keepsDroppedRulesClosed } from './dropped-rules.ts'
import type { FileReview } from './files.ts'
import { countsInstances } from './instance-count.ts'
import {
  changedMounts,
  replacedVolumes,
  sharedFailover,
  unknownImageVolumes,
  withVolumeLayouts,
} from './named-volumes.ts'
import { checkNodeVersions, runsOnNode } from './node-runtime.ts'
import { declaredOrder, runsOneCommand } from './order.ts'
import { honoursPermissionFlag } from './permission-flag.ts'
import { reachablePrimary } from './primary-check.ts'
import { checkPortClaims, type PortFacts, publishableService } from './published-ports.ts'
import { fitsQuota } from './quota.ts'
import { networkNotices, reviewNetwork } from './reachability.ts'
import { separateReplicas } from './replica-groups.ts'
import { type Facts, isWritten, type Rule } from './rule.ts'
import { checkSeparation, separatesContainer } from './separation.ts'
import { fitsProcess, hasStartCommand, runsCommands } from './starts.ts'
import { hiddenRedis, overriddenSecrets, portReferences } from './variables.ts'
import { rolledBackPort } from './visitors.ts'
import { addedPaths, diskInMemory, keptVolume, removedPaths } from './volumes.ts'

/** Rules that apply even before a trial start has shown whether an image is a service. */
const limits: readonly Rule[] = [
  fitsProcess,
  fitsQuota,
  runsOnNode,
  honoursPermissionFlag,
  separatesContainer,
  keepsDroppedRulesClosed,
]

const rules: readonly Rule[] = [
  ...limits,
  oneVersion,
  uniqueAliases,
  declaredOrder,
  runsOneCommand,
  countsInstances,
  hasStartCommand,
  publishableService,
  runsCommands,
  endedCanary,
  removedPaths,
  keptVolume,
  addedPaths,
  replacedVolumes,
  changedMounts,
  sharedFailover,
  separateReplicas,
  unknownImageVolumes,
  diskInMemory,
  portReferences,
  reachablePrimary,
  hiddenRedis,
  overriddenSecrets,
  replacedPort,
  rolledBackPort,
  memoryLimit,
  restrictsContainer,
]

export function rulesWith(
  facts: Facts,
  ports: PortFacts,
  reviewFiles?: FileReview,
  survey?: NetworkSurvey,
): Rules {
  const restartsOf: Rules['restartsOf'] = all => all.flatMap(one => databaseRestarts(one, facts))
  return {
    complete: (command, all) => withVolumeLayouts(command, all, facts),
    checkLimits: all => void limits.flatMap(rule => all.flatMap(one => rule(one, facts))),
    async checkNodes(all, author) {
      await checkNodeVersions(all, facts)
      await checkPortClaims(all, ports, author)
      if (survey) await checkSeparation(all, survey)
    },
    restartsOf,
    preview: all => [...all.flatMap(replacedVolumes), ...restartsOf(all)],
    reviewUnchanged: async app => (survey ? networkNotices(app, [], facts, survey) : []),
    async review(all, author) {
      await fetchPublishedBundles(all, facts)
      const notices: Notice[] = []
      const own = { ...facts, undoesDeploy: author.deployMark?.undoes !== undefined }
      for (const rule of rules) for (const one of all) notices.push(...rule(one, own))
      for (const one of all) notices.push(...allowedApps(one, facts, author))
      await checkNodeVersions(all, own)
      await checkPortClaims(all, ports, author)
      if (survey) await checkSeparation(all, survey)
      const fns = all.flatMap(one => one.fns)
      if (reviewFiles && fns.length > 0) notices.push(...(await reviewFiles(fns, author.asksFirst)))
      if (survey) for (const one of all) notices.push(...(await reviewNetwork(one, facts, survey)))
      return [notices, endingSteps(fns.filter(isWritten))]
    },
  }
}
