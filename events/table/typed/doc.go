// Package typed stores tables with DynamoDB's data model: items of typed attributes, a primary key,
// secondary indexes, expiry and transactions. Callers check that a table exists, and authorize.
//
// # Storage
//
// A table is one keyspace of the event store. The first letter of a stored key says what it is:
//
//	e ID . HASH [SORT] HASH   an index entry, whose value is the stored key of its item
//	i HASH [SORT] .           an item
//	layout                    an eventspb.TableLayout
//	progress                  an eventspb.TableBackfill
//	x ID                      the owner of an index's entries, whose deletion sweeps them
//
// HASH is that of a partition key, and in an entry's last place that of the item's stored key. SORT
// is attribute.SortKey. Entries sort before items, so the store never expires an item before its entries.
//
// # Writes
//
// The node that is asked reads the items, evaluates the expressions, and commits on condition that
// the items still have the revisions that it read. After a conflict it starts again. Expressions
// thus never run in the replicated state, where builds could diverge. The writers of a busy item take
// turns at the leader, because the nearest would otherwise win every race.
//
// # Changing a definition
//
// The control group holds a table's definition, and the events group its items. No transaction spans
// both. Writers therefore follow the layout, a copy in the keyspace on which every write is
// conditional. The first node that finds the layout outdated replaces it, and a [Backfiller] then
// brings the older items up to it.
//
// # Terms
//
// The layout is the copy of a table's definition that writers follow.
package typed
