// Package outbox defines the table in an app's PostgreSQL database whose committed rows become calls. Its column options holds a wire.OutboxOptions.
package outbox

const (
	// Prefix begins the ID of each call that is submitted in a transaction, and IDPattern matches the whole ID.
	// The time follows it, in hexadecimal milliseconds, so that the indexes of PostgreSQL and of the event store grow at their ends.
	Prefix    = "tx-"
	IDPattern = "^" + Prefix + "[A-Za-z0-9-]{1,64}$"

	// Limits is the SQL condition that each row meets.
	Limits = "id ~ '" + IDPattern + "' AND octet_length(name) <= 256 AND octet_length(options) <= 65536 AND octet_length(payload) <= 6291456"

	// Migration creates the table. Covey only reads and deletes its rows.
	Migration = `CREATE TABLE covey_outbox (
    seq        bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    id         text NOT NULL UNIQUE DEFAULT '` + Prefix + `' || to_hex((extract(epoch FROM clock_timestamp()) * 1000)::bigint) || gen_random_uuid(),
    app        text NOT NULL,
    name       text NOT NULL,
    options    text NOT NULL DEFAULT '{}',
    payload    bytea NOT NULL DEFAULT '',
    created_at timestamptz NOT NULL DEFAULT clock_timestamp(),
    CONSTRAINT covey_outbox_payload_is_at_most_6_mib_and_id_is_valid CHECK (
        ` + Limits + `
    )
) WITH (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 10000);
`
)
