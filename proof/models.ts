/** Reads a model with its proof, and joins the model of execution to the theorems of the model of consensus. */
import { readFileSync } from 'node:fs'
import { isDeepStrictEqual } from 'node:util'
import { type Definition, type Expression, type Model, ModelError, modelOf, parse, partsOf } from './language.ts'
import { checkedModel } from './strict.ts'

export const MODEL_NAMES = ['epaxos', 'order'] as const
export type ModelName = (typeof MODEL_NAMES)[number]

/** `model` is trusted, and contains the theorems. `proof` is not trusted: it can only add facts that are checked. */
export interface Texts {
  model: string
  proof: string
}

/** The theorems of epaxos.model that order.model gets as definitions, so that it assumes exactly what is proved. */
const IMPORTED = ['Agreement', 'Visibility', 'Validity', 'Known']

/** What each model must state, so that no claim is dropped unnoticed. */
const THEOREMS: Record<ModelName, string[]> = {
  epaxos: [
    ...IMPORTED,
    'ReplicasAgree',
    'ReplicasCommitMessages',
    'ExceptionIsNarrow',
    'VisibilityWithoutTruncation',
    'ProposedOnce',
    'onlyGrows',
  ],
  order: [
    'OneOrder',
    'FirstRun',
    'NoCycle',
    'RealTime',
    'FreshReads',
    'ReadsSeeDecided',
    'AtomicReads',
    'OneClosing',
    'NoReadOfOldEpoch',
    'FloorIsDurable',
  ],
}

export function textsOf(name: ModelName): Texts {
  const read = (extension: string) => readFileSync(new URL(`${name}.${extension}`, import.meta.url), 'utf8')
  return { model: read('model'), proof: read('proof') }
}

/**
 * Reads one of the two models with its proof, or a changed copy of their texts.
 * @throws {ModelError} if a theorem is missing, or as {@link readModel} does
 */
export function loadModel(name: ModelName, texts = textsOf(name)): Model {
  const stated = modelOf(parse(texts.model))
  for (const theorem of THEOREMS[name]) {
    const kind = stated.facts.get(theorem)?.kind
    if (kind !== 'theorem' && kind !== 'step') throw new ModelError(`${name}.model lacks the theorem ${theorem}`)
  }
  return readModel(texts, name === 'order' ? importsFor(stated) : [])
}

function importsFor(order: Model): Definition[] {
  const consensus = loadModel('epaxos')
  // An imported theorem is read with the definitions of order.model, so each one that it uses must be the same there.
  function checkDefinitions(body: Expression): void {
    for (const part of partsOf(body)) {
      const used = part.kind === 'name' ? consensus.definitions.get(part.name) : undefined
      if (used === undefined) continue
      const isAlike = isDeepStrictEqual(order.definitions.get(used.name), used)
      if (!isAlike) throw new ModelError(`the models define ${used.name} differently`)
      checkDefinitions(used.body)
    }
  }
  for (const name of IMPORTED) checkDefinitions(consensus.facts.get(name)!.body)
  return IMPORTED.map((name) => ({ kind: 'def', name, params: [], body: consensus.facts.get(name)!.body }))
}

/**
 * The only way from texts to a model whose obligations mean anything. Each text is parsed alone, so that a proof
 * cannot continue the last formula of its model.
 * @throws {ModelError} if a text is not in the language, or breaks a rule of strictness
 */
export function readModel(texts: Texts, imported: Definition[] = []): Model {
  const trusted = [...parse(texts.model), ...imported]
  return checkedModel(trusted, parse(texts.proof, trusted))
}
