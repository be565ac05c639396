import { wordsOf } from '../chapters/chapter.ts'
import { CHAPTERS } from '../chapters/index.ts'
import type { Tour } from '../chapters/tour.ts'
import { MAX_TEXT, textOf, valueIn } from '../command.ts'
import { htmlOf } from '../diagram.ts'
import type { Sent } from '../history.ts'
import type { Known, Replica } from '../replica.ts'
import { statusOf } from '../status.ts'
import { comesAfter, messageText, PHASES, recordText } from '../words.ts'
import type { World } from '../world.ts'

/** Renders the parts of the page as HTML. */

export function chaptersHtml({ chapter }: Tour): string {
  const links = CHAPTERS.map(({ name, title }) => {
    const isHere = chapter?.name === name
    return `<li><a href="#${name}"${isHere ? ' aria-current="page"' : ''}>${htmlOf(title)}</a></li>`
  })
  const isFree = chapter === null
  return `<ol>${links.join('')}</ol><a href="#run-3"${isFree ? ' aria-current="page"' : ''}>Sandbox</a>`
}

export function storyHtml(tour: Tour): string {
  const { chapter, beat, isTakenOver } = tour
  if (chapter === null) return freeHtml(tour)
  const number = CHAPTERS.indexOf(chapter) + 1
  const paragraphs = chapter.beats.slice(0, beat + 1).map((one, at) => {
    const rule =
      one.begins === 'old' ? '<b>The old rule.</b> ' : one.begins === 'present' ? '<b>Today’s rule.</b> ' : ''
    return `<p${at === beat && !isTakenOver ? ' class="now"' : ''}>${rule}${htmlOf(wordsOf(one))}</p>`
  })
  return `<h2><span>${number}</span> ${htmlOf(chapter.title)}</h2><div id="beats">${paragraphs.join('')}</div>${
    isTakenOver ? takenHtml(tour) : movesHtml(tour)
  }`
}

function takenHtml({ run, chapter, beat }: Tour): string {
  const onward = chapter?.beats.length === beat + 1 ? onwardHtml(chapter) : ''
  return `<p class="taken">You have left the script and control this run.</p>
<p class="now">${htmlOf(statusOf(run.world) ?? 'Press Step or Play to continue.')}</p>
<div class="moves">${onward}${button('return', 'Back to the chapter')}</div>`
}

function movesHtml({ chapter, beat }: Tour): string {
  const beats = chapter?.beats ?? []
  const back = button('back', 'Back', beat === 0 && chapter === CHAPTERS[0] ? ' disabled' : '')
  if (beat + 1 < beats.length) {
    const count = `<span class="soft">${beat + 1} of ${beats.length}</span>`
    return `<div class="moves chapter-moves">${button('next', 'Next', ' class="main"')}${back}${count}</div>`
  }
  return `<div class="moves chapter-moves">${onwardHtml(chapter)}${back}</div>`
}

function onwardHtml(chapter: Tour['chapter']): string {
  const next = chapter === null ? undefined : CHAPTERS[CHAPTERS.indexOf(chapter) + 1]
  const [link, title] = next === undefined ? ['run-3', 'Sandbox'] : [next.name, 'Next chapter']
  return `<a class="main" id="next" href="#${link}">${title} →</a>`
}

const INVITATION = `Write something at two replicas, then press Step repeatedly. Crash a replica, delay a message,
or drop one. Acknowledged writes are never lost.`

function freeHtml({ run }: Tour): string {
  const { replicas, rule } = run.lab.setup
  const other = replicas === 3 ? 5 : 3
  const restartButton = button(`begin-${replicas}`, 'Start over')
  const warning =
    rule === 'old' ? '<p class="taken">This run follows the old rule of chapter 6, which loses commands.</p>' : ''
  return `<h2>Your own run</h2>${warning}
<p class="now">${htmlOf(statusOf(run.world) ?? INVITATION)}</p>
<div class="moves">${restartButton}${button(`begin-${other}`, `With ${other} replicas`)}</div>`
}

export function formHtml({ run }: Tour): string {
  const replicas = run.world.replicas.map(({ id }) => `<option>${id}</option>`).join('')
  const text = `maxlength="${MAX_TEXT}" autocomplete="off" spellcheck="false" size="7"`
  return `<label>At replica <select name="replica">${replicas}</select></label>
<select name="kind" aria-label="Command"><option>put</option><option>get</option><option>increment</option></select>
<input name="key" aria-label="Key" value="color" required ${text}>
<input name="value" aria-label="Value" value="green" ${text}>
<button id="send">Send</button>`
}

/** `data-do` names the action. It is also the id, so that the focus survives re-rendering. */
export function button(what: string, text: string, more = ''): string {
  return `<button type="button" id="${what}" data-do="${what}"${more}>${text}</button>`
}

/** @param label the accessible name, which includes the button's context */
export function smallButton(what: string, text: string, label: string, more = ''): string {
  return button(what, text, ` class="small" aria-label="${htmlOf(label)}"${more}`)
}

/** At most this many messages are listed, oldest first. */
const MAX_MESSAGES = 40

/** At most this many of the newest disk records are shown. */
const MAX_RECORDS = 4

/** Values that get a color swatch. */
const COLORS = ['red', 'blue', 'green', 'yellow', 'orange', 'purple', 'black', 'white', 'pink', 'brown', 'gray']

/**
 * Renders the card of each replica.
 *
 * @param mayTakeOver whether the user may trigger recovery of an instance
 */
export function cardsHtml(world: World, mayTakeOver: boolean): string {
  return world.replicas.map((replica) => cardHtml(world, replica, mayTakeOver)).join('')
}

function cardHtml(world: World, replica: Replica, mayTakeOver: boolean): string {
  const { id, up, failure } = replica
  const power = up
    ? smallButton(`crash-${id}`, 'Crash', `Crash replica ${id}`)
    : smallButton(`restart-${id}`, 'Restart', `Restart replica ${id}`, failure === null ? '' : ' disabled')
  const why = failure === null ? 'It is down.' : `It has halted: ${failure}.`
  const state = up ? stateHtml(world, replica, mayTakeOver) : `<p class="bad">${htmlOf(why)}</p>`
  return `<section class="card${up ? '' : ' off'}" aria-label="Replica ${id}">
<header><h3>Replica ${id}</h3>${power}</header>${state}${diskHtml(world, replica)}</section>`
}

function stateHtml(world: World, replica: Replica, mayTakeOver: boolean): string {
  const keys = [...new Set(world.requests.map(({ command }) => command.key))]
  const entries = keys.flatMap((key) => {
    const value = valueIn(replica.machine, key)
    return value === null ? [] : [`<li>${htmlOf(key)} <b>${swatchOf(value)}${htmlOf(value)}</b></li>`]
  })
  const data = entries.length === 0 ? '<p class="soft">no data yet</p>' : `<ul class="data">${entries.join('')}</ul>`
  // What has executed comes first, in that order.
  const { known, executed } = replica
  const names = [...new Set([...executed, ...known.keys()])].filter((name) => world.commandOf(name) !== undefined)
  const commands = names.map((name) => {
    const about = known.get(name) as Known
    const isOpen = about.phase !== 'committed' && about.phase !== 'executed'
    const label = `Replica ${replica.id} recovers ${name}`
    const finish = smallButton(`recover-${replica.id}-${name.replace('.', '-')}`, 'recover', label)
    return `<li class="${about.phase}">${instanceHtml(world, name, about)}${isOpen && mayTakeOver ? finish : ''}</li>`
  })
  return `${data}<ol class="commands">${commands.join('')}</ol>`
}

function swatchOf(value: string): string {
  return COLORS.includes(value) ? `<i style="background:${value}"></i>` : ''
}

function instanceHtml(world: World, name: string, { phase, ballot, deps, isNoop }: Known): string {
  const command = world.commandOf(name)
  const after = comesAfter(world, name, deps)
  const notes = [
    isNoop ? `${PHASES[phase]}: no-op` : PHASES[phase],
    ...(after.length > 0 ? [`depends on ${after.join(' and ')}`] : []),
    ...(phase !== 'executed' && ballot > 0 ? [`promised ballot ${ballot}`] : []),
  ]
  const what = command === undefined ? '' : htmlOf(textOf(command))
  return `<b>${name}</b> ${what}<br><small>${notes.join(', ')}</small>`
}

function diskHtml(world: World, { journal, durable }: Replica): string {
  const records = journal.flatMap(({ records, number }) =>
    records.flatMap((record) => {
      const text = recordText(world, record)
      return text === null ? [] : [number <= durable ? `<li>${text}</li>` : `<li class="writing">writing: ${text}</li>`]
    }),
  )
  const hidden = records.length - MAX_RECORDS
  const more = hidden > 0 ? `<li>${hidden} more, and</li>` : ''
  const lines = records.length === 0 ? '<li>nothing yet</li>' : records.slice(-MAX_RECORDS).join('')
  return `<div class="on-disk"><h4>Journal on disk</h4><ul>${more}${lines}</ul></div>`
}

/** Renders the messages in flight, with the actions available for each. */
export function messagesHtml(world: World): string {
  const sent = [...world.messages.values()]
  if (sent.length === 0) return '<p class="soft">No messages in flight.</p>'
  const hidden = sent.length - MAX_MESSAGES
  const more = hidden > 0 ? `<p class="soft">… and ${hidden} more</p>` : ''
  return `<ul>${sent
    .slice(0, MAX_MESSAGES)
    .map((one) => messageHtml(world, one))
    .join('')}</ul>${more}`
}

function messageHtml(world: World, { number, from, to, message, held }: Sent): string {
  const does = (what: string, text: string) => smallButton(`${what}-${number}`, text, `${text} message ${number}`)
  const delay = held ? '<span class="held">delayed</span>' : does('hold', 'Delay')
  return `<li id="message-${number}" tabindex="-1"><b>${from} → ${to}</b> ${htmlOf(messageText(world, message))}
<span class="acts">${does('deliver', 'Deliver')}${delay}${does('drop', 'Drop')}</span></li>`
}
