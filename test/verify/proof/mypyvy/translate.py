"""Rewrites a model and its proof in the language of mypyvy.

This shares no code with the checker in proof/, and it does not parse expressions: it copies them as text. So
precedence, sorts, implicit quantifiers, definitions and frames are all mypyvy's own.

mypyvy allows no integer or truth value as the argument of a relation. So ballots become any total order, and flags a
sort of their own. The journal numbers of order.model are only results, and stay integers. An opaque definition becomes
a relation that every step may change, and `unfold_NAME` says what it means. A `quorums` fact becomes an axiom;
test/verify/proof/quorums.campaign.test.ts checks those.
"""
import re
from typing import NamedTuple

KINDS = 'sort|const|var|ghost|def|opaque|count|action|macro|axiom|bound|quorums|invariant|lemma|step|theorem'
IMPORTED = ('Agreement', 'Visibility', 'Validity', 'Known')

# A name with its arguments, in which parentheses nest at most twice.
TERM = r'\b\w+(?:\((?:[^()]|\((?:[^()]|\([^()]*\))*\))*\))?'
STATEMENT_START = rf'\brequire |\bdo |\bwhen |\}}|{TERM} := '

COMPARISONS = {'<=': r'le(\1, \2)', '>=': r'le(\2, \1)', '<': r'(!le(\2, \1))', '>': r'(!le(\1, \2))'}
BALLOTS_AND_FLAGS = """sort round
immutable constant zero: round
immutable relation le(round, round)
sort flag
immutable constant yes: flag
immutable constant no: flag
axiom yes != no & (le(A, B) | le(B, A)) & (le(A, B) & le(B, C) -> le(A, C)) & (le(A, B) & le(B, A) -> A = B)"""


class Declaration(NamedTuple):
    kind: str
    name: str
    params: str
    rest: str


class Fact(NamedTuple):
    kind: str
    by: list[str]


def translate(model, proof, consensus=None):
    """Returns the program, and each fact by its name. For order.model, `consensus` is the text of epaxos.model."""
    text = re.sub(r'#.*', '', f'{model}\n{proof}')
    if consensus is not None:
        theorems = [d for d in declarations_of(re.sub(r'#.*', '', consensus)) if d.name in IMPORTED]
        definitions = ''.join(f'\ndef {d.name} ={d.rest[1:].partition(" by ")[0]}' for d in theorems)
        text = text.replace('\naction ', f'{definitions}\naction ', 1)
    # `init` is a keyword of mypyvy.
    text = re.sub(r'\binit\b', 'initDeps', text)
    text = re.sub(rf'({TERM}) in ({TERM})', r'member(\1, \2)', text)
    if consensus is None:
        for operator, relation in COMPARISONS.items():
            text = re.sub(rf'({TERM})\s+{operator}\s+({TERM})', relation, text)
        text = rename(text, {'int': 'round', '0': 'zero'})
    translator = Translator(declarations_of(text))
    preamble = [BALLOTS_AND_FLAGS] if consensus is None else []
    return '\n'.join([*preamble, *translator.lines()]) + '\n', translator.facts


def declarations_of(text):
    """Each declaration must begin a line."""
    parts = [' '.join(part.split()) for part in re.split(rf'^(?=(?:{KINDS}) )', text, flags=re.M) if part.strip()]
    declarations = [Declaration(*re.match(r'(\w+) (\w+)(?:\(([^)]*)\))? ?(.*)', part).groups('')) for part in parts]
    assert len({d.name for d in declarations}) == len(declarations), 'a name is declared twice'
    return declarations


def split(arguments):
    """Splits at the commas outside parentheses."""
    parts, depth = [''], 0
    for character in arguments:
        depth += (character == '(') - (character == ')')
        if character == ',' and depth == 0:
            parts.append('')
        else:
            parts[-1] += character
    return [part.strip() for part in parts if part.strip()]


def call(name, arguments):
    return f'{name}({", ".join(arguments)})' if arguments else name


def binders(params):
    return ', '.join(f'{name}: {sort}' for name, sort in params.items())


def flag(formula):
    return f'(if {formula} then yes else no)'


def words(text):
    return set(re.findall(r'\w+', text))


def rename(text, names):
    return re.sub(r'\w+', lambda match: names.get(match[0], match[0]), text)


class Translator:
    def __init__(self, declarations):
        self.declarations = {d.name: d for d in declarations}
        self.sort_of_letter = {letter: d.name for d in declarations if d.kind == 'sort' for letter in split(d.rest[1:])}
        self.changing_opaques = [d for d in declarations if d.kind == 'opaque' and self.variables_read(d.rest)]
        self.facts = {}

    def params(self, declaration):
        """Maps each parameter to its sort."""
        parts = [param.partition(': ') for param in split(declaration.params)]
        return {name: sort or self.sort_of_letter[name[0].lower()] for name, _, sort in parts}

    def named(self, text, *kinds):
        return [d for d in map(self.declarations.get, words(text)) if d is not None and d.kind in kinds]

    def variables_read(self, text):
        indirect = [self.variables_read(d.rest) for d in self.named(text, 'def', 'opaque')]
        return {d.name for d in self.named(text, 'var', 'ghost')}.union(*indirect)

    def relation(self, declaration):
        """The name in mypyvy and the sorts of the arguments. A symbol with a flag is a definition over a relation."""
        sorts = ['flag' if sort == 'bool' else sort for sort in self.params(declaration).values()]
        return declaration.name + '_' * ('flag' in sorts), sorts

    def lines(self):
        for declaration in self.declarations.values():
            kind, name, _, rest = declaration
            if kind == 'sort':
                yield from [] if name in ('round', 'int', 'bool') else [f'sort {name}']
                yield from ['immutable relation member(node, set)'] if name == 'set' else []
            elif kind in ('const', 'var', 'ghost', 'count'):
                yield from self.symbol(declaration)
            elif kind == 'def':
                yield f'onestate definition {name}({binders(self.params(declaration))}) {rest}'
            elif kind == 'opaque':
                yield from self.opaque(declaration)
            elif kind == 'action':
                yield self.transition(declaration)
            elif kind not in ('macro', 'bound'):
                yield self.fact(declaration)

    def symbol(self, declaration):
        kind, name, _, rest = declaration
        params = self.params(declaration)
        relation, sorts = self.relation(declaration)
        result = rest[1:].strip() if rest.startswith(':') else 'bool'
        is_mutable = kind in ('var', 'ghost')
        shape = 'relation' if result == 'bool' else 'function' if sorts else 'constant'
        suffix = '' if result == 'bool' else f': {result}'
        yield f'{"mutable" if is_mutable else "immutable"} {shape} {call(relation, sorts)}{suffix}'
        if relation != name:
            body = call(relation, [flag(param) if sort == 'bool' else param for param, sort in params.items()])
            yield f'{"onestate" if is_mutable else "zerostate"} definition {name}({binders(params)}) = {body}'
        entry = call(relation, [f'Z{at}' for at in range(len(sorts))])
        initially = {'bool': f'!{entry}', 'round': f'{entry} = zero', 'int': f'{entry} = 0'}
        if is_mutable and result in initially:
            yield f'init {initially[result]}'

    def opaque(self, declaration):
        name, params = declaration.name, self.params(declaration)
        mutability = 'mutable' if declaration in self.changing_opaques else 'immutable'
        yield f'{mutability} relation {call(name, params.values())}'
        meaning = f'forall {binders(params)}. {call(name, params)} <-> ({declaration.rest[1:]})'
        yield f'onestate definition unfold_{name}() = {meaning}'

    def fact(self, declaration):
        kind, name, _, rest = declaration
        body, _, by = rest[1:].partition(' by ')
        self.facts[name] = Fact(kind, split(by))
        if kind in ('lemma', 'step'):
            return f'{"twostate" if kind == "step" else "onestate"} definition {name}() ={body}'
        keyword = {'invariant': 'invariant', 'theorem': 'safety'}.get(kind, 'axiom')
        return f'{keyword} [{name}]{body}'

    def statements(self, block):
        """Flattens a block and its macros. `when CONDITION {` and `}` are statements of their own."""
        body = block[1:-1].strip()
        starts = [match.start() for match in re.finditer(STATEMENT_START, body)]
        assert starts[0] == 0, body
        for start, end in zip(starts, [*starts[1:], len(body)]):
            statement = body[start:end].strip()
            if use := re.fullmatch(r'do (\w+)\((.*)\)', statement):
                macro = self.declarations[use[1]]
                arguments = dict(zip(self.params(macro), split(use[2]), strict=True))
                yield from self.statements(rename(macro.rest, arguments))
            else:
                yield statement

    def transition(self, action):
        assigned, guards, conjuncts = [], [], []
        for statement in self.statements(action.rest):
            if statement == '}':
                guards.pop()
            elif statement.startswith('when '):
                guards.append(self.after(assigned, statement[len('when '):-1]))
            elif statement.startswith('require '):
                condition = self.after(assigned, statement[len('require '):])
                conjuncts.append(f'({" & ".join(guards)} -> {condition})' if guards else condition)
            else:
                target, arguments, value = re.fullmatch(r'(\w+)\((.*?)\) := (.*)', statement).groups()
                assert target not in assigned, f'{action.name} assigns {target} twice'
                conjuncts.append(self.assignment(target, split(arguments), value, assigned, guards))
                assigned.append(target)
        modified = [self.relation(self.declarations[name])[0] for name in assigned]
        for opaque in self.changing_opaques:
            # mypyvy wants each modified relation to be mentioned. This leaves it free.
            params = {f'{name}1': sort for name, sort in self.params(opaque).items()}
            entry = call(f"{opaque.name}'", params)
            conjuncts.append(f'(forall {binders(params)}. {entry} <-> {entry})')
            modified.append(opaque.name)
        head = f'transition {action.name}({binders(self.params(action))})\n  modifies {", ".join(modified)}'
        return f'{head}\n  ' + ' &\n  '.join(conjuncts)

    def after(self, assigned, expression):
        """Each variable is assigned at most once, so a later read of it is a read of the next state."""
        if expression in IMPORTED:
            expression = self.declarations[expression].rest[1:]
        for definition in self.named(expression, 'def', 'opaque'):
            assert self.variables_read(definition.rest).isdisjoint(assigned), f'{definition.name} reads an old value'
        return '(' + rename(expression, {name: f"{name}'" for name in assigned}) + ')'

    def assignment(self, target, arguments, value, assigned, guards):
        relation, sorts = self.relation(self.declarations[target])
        places, conditions = {}, list(guards)
        for at, (argument, sort) in enumerate(zip(arguments, sorts, strict=True)):
            if re.fullmatch('[A-Z]', argument):
                places[argument] = sort
                continue
            places[f'Z{at}'] = sort
            term = self.after(assigned, argument)
            conditions.append(f'Z{at} = {flag(term) if sort == "flag" else term}')
        old, new = call(relation, places), call(f"{relation}'", places)
        update = f'if {" & ".join(conditions) or "true"} then {self.after(assigned, value)} else {old}'
        return f'(forall {binders(places)}. {new} = ({update}))'
