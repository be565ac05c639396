/** About 20 years, and a part of every smaller unit of time. */
const LATER_MS = 634_567_891_234
const LATER_S = Math.floor(LATER_MS / 1000)

/** Shifts the clocks of JavaScript while `run` runs, because two runs would otherwise have nearly the same time. */
export function atLaterDate(run: () => void): void {
  using restores = new DisposableStack()
  const patch = (object: object, name: string, value: unknown, descriptor: PropertyDescriptor = { value }) => {
    const before = Object.getOwnPropertyDescriptor(object, name)
    Object.defineProperty(object, name, { configurable: true, ...descriptor })
    restores.defer(() => (before ? Object.defineProperty(object, name, before) : Reflect.deleteProperty(object, name)))
  }
  const [{ now: realNow }, { hrtime, uptime }, monotonic] = [Date, process, performance.now.bind(performance)]
  const now = () => realNow() + LATER_MS
  const later = new Proxy(Date, {
    apply: (target) => new target(now()).toString(),
    construct: (target, args, derived) => Reflect.construct(target, args.length === 0 ? [now()] : args, derived),
  })
  patch(Date, 'now', now)
  patch(globalThis, 'Date', later)
  patch(performance, 'now', () => monotonic() + LATER_MS)
  patch(performance, 'timeOrigin', performance.timeOrigin + LATER_MS)
  const laterHrtime = ([sinceS, sinceNs] = [0, 0]) => hrtime([sinceS - LATER_S, sinceNs])
  laterHrtime.bigint = () => hrtime.bigint() + BigInt(LATER_MS) * 1_000_000n
  patch(process, 'hrtime', laterHrtime)
  patch(process, 'uptime', () => uptime() + LATER_S)
  // Node can be built without `Temporal`.
  const Now: object = Reflect.get(globalThis, 'Temporal')?.Now ?? {}
  for (const [name, { value: read }] of Object.entries(Object.getOwnPropertyDescriptors(Now)))
    if (name !== 'timeZoneId') patch(Now, name, (zone?: unknown) => read(zone).add({ milliseconds: LATER_MS }))
  const formats = Intl.DateTimeFormat.prototype
  const { format, formatToParts } = Object.getOwnPropertyDescriptors(formats)
  function getFormat(this: Intl.DateTimeFormat) {
    return (date = now()) => format.get?.call(this)(date)
  }
  patch(formats, 'format', null, { get: getFormat })
  patch(formats, 'formatToParts', function (this: Intl.DateTimeFormat, date = now()) {
    return formatToParts.value?.call(this, date)
  })
  run()
}
