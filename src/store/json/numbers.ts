/** A double holds any 15 digits, unless it is tiny. So a text without a match has no number that is rounded. */
const MAY_BE_ROUNDED = /[\d.]{16}|e-\d{3}/i

const NUMBER = /\d+(?:\.\d+)?(?:e[+-]?\d+)?/gi

/** Whether a text may have {@link roundedNumbers}. This is quick. */
export function mayBeRounded(json: string): boolean {
  return MAY_BE_ROUNDED.test(json)
}

/**
 * Returns the numbers of a JSON text that have another value after it is parsed and serialized, without their signs.
 * A fraction in the 17 digits with which C prints a double, such as 0.10000000000000001, stands for that double.
 */
export function roundedNumbers(json: string): string[] {
  if (!mayBeRounded(json)) return []
  const withoutStrings = json.replaceAll(/\\./g, '').replaceAll(/"[^"]*"/g, '')
  return (withoutStrings.match(NUMBER) ?? []).filter((text) => {
    const number = Number(text)
    if (`${number}` === text) return false
    const digits = digitsOf(text)
    return digits !== digitsOf(`${number}`) && (Number.isInteger(number) || digits !== digitsOf(number.toPrecision(17)))
  })
}

/** The significant digits of a number; undefined for 0. */
function digitsOf(text: string): string | undefined {
  return /[1-9](?:\d*[1-9])?/.exec(text.replace(/\.|e.*/gi, ''))?.[0]
}
