// The application: its tables and its statements. To change either, append a version. Never edit a released one.
import type { Version } from './machine.ts'

export const VERSIONS: readonly Version[] = [
  {
    migration: 'CREATE TABLE accounts (name TEXT PRIMARY KEY, balance INTEGER NOT NULL CHECK (balance >= 0)) STRICT',
    statements: {
      deposit: `INSERT INTO accounts (name, balance) VALUES (:name, :amount)
        ON CONFLICT DO UPDATE SET balance = balance + excluded.balance RETURNING balance`,
      transfer: `UPDATE accounts SET balance = balance + iif(name = :to, :amount, -:amount)
        WHERE name IN (:from, :to) AND :amount + 0 > 0
          AND (SELECT count(*) FROM accounts WHERE name IN (:from, :to)) = 2
        RETURNING name, balance`,
      balance: 'SELECT balance FROM accounts WHERE name = :name',
      total: 'SELECT count(*) AS accounts, total(balance) AS balance FROM accounts',
    },
  },
  {
    migration: 'ALTER TABLE accounts ADD COLUMN email TEXT',
    statements: {
      setEmail: 'UPDATE accounts SET email = :email WHERE name = :name RETURNING name, email',
    },
  },
]
