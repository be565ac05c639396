import { followersIn } from '../followers.ts'
import { HealthMeter } from '../health.ts'
import type { StreamEvent, Vitals } from '../wire.ts'
import { hasUnsavedEdits, recoverEdits, startEditor } from './editor.ts'
import { the } from './elements.ts'
import { showExplanation } from './explanation-panel.ts'
import { addSteps, hotKeys, showMembers, startGraph } from './graph.ts'
import { isOld, showLost, showRefused, showVerdict } from './headline.ts'
import { readKeys, showWritten, startKeys } from './keys.ts'
import { showFollowers, showHealth } from './metrics.ts'
import { endSession, forgetSecret, hasSecret, signIn, startSession } from './session.ts'
import { follow } from './stream.ts'

/**
 * The dashboard: the state of the cluster as seen by the replica that serves the page.
 *
 * The page holds no data, so it needs no authentication. It cannot query other members, which are other origins and
 * would need the secret too, so their state comes over the peer links. Keys and values are untrusted: render them as
 * text, never as HTML.
 */

const SIGNED_OUT = 'You are signed out in this tab. Dashboards in other tabs stay signed in.'

const meter = new HealthMeter()
/** The epoch, and the ids of the members by row. */
let members = ''
let wasReady = true

function start(): void {
  void follow({
    onEvent: take,
    mustSignIn,
    isSigningIn: () => !the('sign-in').hidden,
    lost: showLost,
    refused: (why) => {
      if (isOld()) recoverEdits()
      showRefused(why)
      showWritten([])
      showParts({ cluster: false })
    },
  })
}

function mustSignIn(error: string): void {
  the('wrong').textContent = error
  the<HTMLButtonElement>('enter').disabled = false
  forgetSecret()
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
  // Firefox would restore the user's name when the end of the session reloads the page.
  if (!signIn) the<HTMLFormElement>('sign-in').reset()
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
  if (own.ready && (isOld() || !wasReady)) recoverEdits()
  wasReady = own.ready
  const ids = own.replicas.map(({ id }) => id)
  const now = `${own.epoch}: ${ids}`
  if (now !== members) showMembers(ids)
  members = now
  const health = meter.take(vitals, hotKeys())
  showVerdict(health.verdict, own)
  showHealth(health)
  showFollowers(followersIn(vitals.replicas))
  showWritten(vitals.written ?? [])
}

the('sign-in').addEventListener('submit', (event) => {
  event.preventDefault()
  the<HTMLButtonElement>('enter').disabled = true
  const [user, secret] = ['user', 'secret'].map((id) => the<HTMLInputElement>(id).value)
  signIn(user === '' ? `${secret}` : `${user}:${secret}`)
  the<HTMLInputElement>('secret').value = ''
  the('notice').textContent = the('wrong').textContent = ''
  start()
})
the('sign-out').addEventListener('click', () => {
  if (!hasUnsavedEdits() || confirm('Sign out, and discard your unsaved edits?')) endSession(SIGNED_OUT)
})
the('find').addEventListener('submit', (event) => {
  event.preventDefault()
  const wanted = the<HTMLInputElement>('wanted').value
  void showExplanation(`?key=${encodeURIComponent(wanted)}`, wanted)
})
the('notice').textContent = startSession(hasUnsavedEdits)
startGraph()
startEditor()
startKeys()
start()
