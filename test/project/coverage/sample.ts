/** A program with three branches, for the test of the coverage. Its last argument is a number. */
function signOf(number: number): string {
  if (number === 0) return 'zero'
  return number < 0 ? 'negative' : 'positive'
}

console.log(signOf(Number(process.argv.at(-1))))
