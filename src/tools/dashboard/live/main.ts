import { HealthMeter } from '../health.ts'
import type { StreamEvent, Vitals } from '../wire.ts'
import { startEditor } from './editor.ts'
import { the } from './elements.ts'
import { showExplanation } from './explanation-panel.ts'
import { addSteps, hotKeys, lastKeys, showMembers, startGraph } from './graph.ts'
import { showLost, showRefused, showVerdict } from './headline.ts'
import { readKeys, showWritten, startKeys } from './keys.ts'
import { showHealth } from './metrics.ts'
import { follow, hasSecret, signIn, signOut } from './stream.ts'

/**
 * The dashboard: the state of the cluster as seen by the replica that serves the page.
 *
 * The page holds no data, so it needs no authentication. It cannot query other members, which are other origins and
 * would need the secret too, so their state comes over the peer links. Keys and values are untrusted: render them as
 * text, never as HTML.
 */

const MAX_RECENT_KEYS = 6

const meter = new HealthMeter()
/** The epoch, and the ids of the members by row. */
let members = ''

function start(): void {
  void follow({
    onEvent: take,
    mustSignIn,
    lost: showLost,
    refused: (why) => {
      showRefused(why)
      showParts({ cluster: false })
    },
  })
}

function mustSignIn(isKnown: boolean): void {
  the('wrong').textContent = isKnown ? 'Invalid credentials.' : ''
  signOut()
  showParts({ signIn: true })
  the('user').focus()
}

/** A user who may not see the cluster may still see some of its keys. */
function showParts({ signIn = false, cluster = true }): void {
  the('sign-in').hidden = !signIn
  the('sign-out').hidden = !hasSecret()
  the('cluster').hidden = !cluster
  the('top').hidden = signIn
  if (the('main').hidden === signIn) return
  the('main').hidden = signIn
  void readKeys()
}

function take(event: StreamEvent): void {
  if ('vitals' in event) takeVitals(event.vitals)
  else addSteps(event)
}

function takeVitals(vitals: Vitals): void {
  const [own] = vitals.replicas
  if (own === undefined) return
  showParts({})
  const ids = own.replicas.map(({ id }) => id)
  const now = `${own.epoch}: ${ids}`
  if (now !== members) showMembers(ids)
  members = now
  const health = meter.take(vitals, hotKeys())
  showVerdict(health.verdict, own)
  showHealth(health)
  showWritten(lastKeys(MAX_RECENT_KEYS))
}

the('sign-in').addEventListener('submit', (event) => {
  event.preventDefault()
  the('sign-in').hidden = true
  const [user, secret] = ['user', 'secret'].map((id) => the<HTMLInputElement>(id).value)
  signIn(user === '' ? `${secret}` : `${user}:${secret}`)
  start()
})
the('sign-out').addEventListener('click', () => {
  signOut()
  location.reload()
})
the('find').addEventListener('submit', (event) => {
  event.preventDefault()
  const wanted = the<HTMLInputElement>('wanted').value
  const path = /^\d+\.\d+$/.test(wanted) ? `/${wanted}` : `?key=${encodeURIComponent(wanted)}`
  void showExplanation(path, wanted)
})
startGraph()
startEditor()
startKeys()
start()
