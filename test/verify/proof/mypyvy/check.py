"""Checks each fact from its `by` list, with mypyvy's parser, type checker, frames and translation into Z3.

Unlike the checker in proof/, it skips no action. Exits with 3 if an obligation is not proved.
"""
import argparse
import collections
import functools
import graphlib
import os
import sys
import tempfile
from pathlib import Path

from translate import translate

sys.path.insert(0, os.path.join(os.environ['MYPYVY'], 'src'))
import mypyvy
import syntax
import z3
from translator import Z3Translator

NOT_PROVED = 3
SEEDS = 3


def load(text):
    with tempfile.NamedTemporaryFile('w', suffix='.pyv') as file:
        file.write(text)
        file.flush()
        mypyvy.parse_args(['verify', '--no-print-cmdline', file.name])
        program = syntax.the_program = mypyvy.parse_file(file.name)
    assert program is not None and mypyvy.typecheck_program(program)
    return program


def check_order(facts):
    """Raises an error if the proof is circular. Only an invariant of the earlier state may be assumed freely."""
    def needs(use):
        name, is_next = use.rstrip("'"), use.endswith("'")
        if name not in facts:
            return []
        kind, by = facts[name]
        if kind == 'invariant':
            return by if is_next else []
        if kind == 'step':
            assert not is_next, use
            return by
        assert not any(used.endswith("'") or used in facts and facts[used].kind == 'step' for used in by), use
        return [used + "'" * is_next for used in by]

    graph, waiting = {}, [name + "'" * (fact.kind == 'invariant') for name, fact in facts.items()]
    while waiting:
        use = waiting.pop()
        if use not in graph:
            graph[use] = needs(use)
            waiting += graph[use]
    graphlib.TopologicalSorter(graph).prepare()


def obligations(program, facts):
    """Yields the name, the hypotheses and the goal of each, as formulas of Z3."""
    translator = Z3Translator(program.scope, 2)
    definitions = [declaration for declaration in program.decls if isinstance(declaration, syntax.DefinitionDecl)]
    bodies = {declaration.name: declaration.expr for declaration in [*program.invs(), *program.axioms(), *definitions]}

    @functools.cache
    def formula(use):
        name = use.rstrip("'")
        body = bodies[name if name in facts else f'unfold_{name}']
        return translator.translate_expr(syntax.New(body) if use.endswith("'") else body)

    # As in the checker, a fact about quorums is assumed only where a `by` list names it.
    counted = [name for name, fact in facts.items() if fact.kind == 'quorums']
    axioms = [translator.translate_expr(axiom.expr) for axiom in program.axioms() if axiom.name not in counted]
    start = [translator.translate_expr(initial.expr) for initial in program.inits()]
    steps = {t.name: translator.translate_expr(t.as_twostate_formula(program.scope)) for t in program.transitions()}
    for name, (kind, by) in facts.items():
        given = [*axioms, *map(formula, by)]
        unfolded = [use for use in by if use.rstrip("'") not in facts]
        if kind in ('lemma', 'theorem'):
            yield name, given, formula(name)
        if kind == 'invariant':
            yield f'{name} initially', [*axioms, *start, *map(formula, unfolded)], formula(name)
        if kind not in ('invariant', 'step'):
            continue
        given += [formula(f"{use}'") for use in unfolded]
        for action, step in steps.items():
            if kind == 'step':
                yield f'{name} after {action}', [*given, step], formula(name)
            else:
                yield f'{name} after {action}', [*given, step, formula(name)], formula(f"{name}'")


def decide(hypotheses, goal, timeout_ms):
    """Tries another seed as long as the verdict is `unknown`."""
    for seed in range(SEEDS):
        solver = z3.Solver()
        solver.set(timeout=timeout_ms, random_seed=seed)
        solver.add(*hypotheses, z3.Not(goal))
        verdict = str(solver.check())
        if verdict != 'unknown':
            break
    return verdict


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument('model', type=Path)
    parser.add_argument('proof', type=Path)
    parser.add_argument('--consensus', type=Path, help='epaxos.model, whose theorems order.model assumes')
    parser.add_argument('--only', help='the name of one obligation')
    parser.add_argument('--timeout-ms', type=int, default=60_000)
    options = parser.parse_args()
    consensus = options.consensus and options.consensus.read_text()
    text, facts = translate(options.model.read_text(), options.proof.read_text(), consensus)
    check_order(facts)
    verdicts = collections.Counter()
    for name, hypotheses, goal in obligations(load(text), facts):
        if options.only not in (None, name):
            continue
        verdict = decide(hypotheses, goal, options.timeout_ms)
        verdicts[verdict] += 1
        if verdict != 'unsat':
            print(f'{name}: {verdict}', flush=True)
    assert verdicts, 'there is no such obligation'
    print(f'{options.proof.name}, with Z3 {z3.get_version_string()}: {dict(verdicts)}')
    sys.exit(0 if set(verdicts) == {'unsat'} else NOT_PROVED)


main()
