package postgres

import (
	"context"
	"fmt"
	"unicode/utf8"
)

// charset converts a database's text to UTF-8. The server could do that, but it would fail for good
// at the first byte that has no equivalent.
type charset struct {
	// upper has the characters from 128 on, for an encoding with one byte for each. Without it, text
	// that is not UTF-8 counts as Latin-1, which keeps different values different.
	upper []rune
}

// charset asks the server for the characters of its encoding. An undefined byte stays as in Latin-1.
func (s session) charset(ctx context.Context) (charset, error) {
	if name := s.ParameterStatus("server_encoding"); name == "UTF8" || name == "SQL_ASCII" {
		return charset{}, nil
	}
	row, err := s.first(ctx, 1, `DO $$ DECLARE found bytea := ''; BEGIN FOR i IN 128..255 LOOP
			BEGIN found := found || convert(set_byte('x', 0, i), getdatabaseencoding(), 'UTF8');
			EXCEPTION WHEN data_exception THEN found := found || convert(set_byte('x', 0, i), 'LATIN1', 'UTF8'); END;
		END LOOP; PERFORM set_config('covey.result', encode(found, 'hex'), false); END $$; SELECT current_setting('covey.result')`)
	if err != nil {
		return charset{}, err
	}
	var text string
	if _, err := fmt.Sscanf(row[0], "%x", &text); err != nil || utf8.RuneCountInString(text) != 128 {
		return charset{}, errMalformed
	}
	return charset{[]rune(text)}, nil
}

func (c charset) decode(data []byte) (text []byte) {
	if c.upper == nil && utf8.Valid(data) {
		return data
	}
	for _, b := range data {
		if b >= utf8.RuneSelf && c.upper != nil {
			text = utf8.AppendRune(text, c.upper[b-utf8.RuneSelf])
		} else {
			text = utf8.AppendRune(text, rune(b))
		}
	}
	return text
}
