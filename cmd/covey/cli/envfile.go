package cli

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"unicode"

	"github.com/covey-dev/covey/internal/textfile"
)

// readEnvFiles returns the variables of dotenv files in their order, as NAME=VALUE. defined has the function's other variables.
func readEnvFiles(paths []string, defined map[string]bool) (all []string, _ error) {
	for _, path := range paths {
		text, err := textfile.ReadFile(path)
		if err != nil {
			return nil, fmt.Errorf("read env file: %w", err)
		}
		variables, err := parseEnv(textfile.WithLF(text), defined)
		if err != nil {
			return nil, usagef("%s, %w", path, err)
		}
		all = append(all, variables...)
	}
	return all, nil
}

// parseEnv reads the dotenv format. Unlike the libraries for it, it expands nothing, because that corrupts
// a password with a dollar sign. It adds the file's names to defined. It refuses $NAME for any name there, and every ${NAME},
// since the author expects an expansion. An error has the line's number but not its text, which may be a secret.
func parseEnv(text string, defined map[string]bool) (variables []string, _ error) {
	assignment := regexp.MustCompile(`^(?:export[ \t]+)?([A-Za-z_][\w.-]*)[ \t]*=`)
	reference := regexp.MustCompile(`\$\{?([A-Za-z_]\w*)`)
	type use struct {
		name, rest string
		braced     bool
	}
	var uses []use
	rest := text
	line := func() int { return 1 + strings.Count(strings.TrimSuffix(text, rest), "\n") }
	for {
		rest = strings.TrimLeftFunc(rest, unicode.IsSpace)
		if rest == "" {
			break
		}
		if rest[0] == '#' {
			_, rest, _ = strings.Cut(rest, "\n")
			continue
		}
		match := assignment.FindStringSubmatch(rest)
		if match == nil {
			return nil, fmt.Errorf("line %d: want NAME=VALUE; put a value of several lines in quotes", line())
		}
		value, after, err := cutEnvValue(rest[len(match[0]):])
		if err != nil {
			return nil, fmt.Errorf("line %d: %w", line(), err)
		}
		variables = append(variables, match[1]+"="+value)
		defined[match[1]] = true
		// Other programs expand nothing in single quotes either.
		if written := strings.TrimLeft(rest[len(match[0]):], " \t"); !strings.HasPrefix(written, "'") {
			lastBrace := strings.LastIndexByte(value, '}')
			for _, at := range reference.FindAllStringSubmatchIndex(value, -1) {
				// Backticks are the way to write a template that has a single quote.
				braced := value[at[0]+1] == '{' && at[1] <= lastBrace && written[0] != '`'
				uses = append(uses, use{value[at[2]:at[3]], rest, braced})
			}
		}
		rest = after
	}
	for _, u := range uses {
		if u.braced || defined[u.name] {
			rest = u.rest
			return nil, fmt.Errorf("line %d: the value refers to %s, but Covey expands no variables; write the value out, or put it in single quotes to keep the $", line(), u.name)
		}
	}
	return variables, nil
}

// cutEnvValue splits the text after an equals sign into the value and the lines that follow it.
func cutEnvValue(text string) (value, rest string, _ error) {
	if quoted := strings.TrimLeft(text, " \t"); strings.IndexAny(quoted, "\"'`") == 0 {
		return cutQuotedValue(quoted)
	}
	value, rest, _ = strings.Cut(text, "\n")
	value, _, _ = strings.Cut(value, " #")
	value, _, _ = strings.Cut(value, "\t#")
	return strings.Trim(value, " \t"), rest, nil
}

// cutQuotedValue is cutEnvValue for a text that starts with a quote.
func cutQuotedValue(text string) (value, rest string, _ error) {
	quote := text[0]
	end := 1
	for end < len(text) && text[end] != quote {
		if quote == '"' && text[end] == '\\' {
			end++
		}
		end++
	}
	if end >= len(text) {
		return "", "", fmt.Errorf("the value lacks its closing %c", quote)
	}
	tail, rest, _ := strings.Cut(text[end+1:], "\n")
	tail = strings.TrimSpace(tail)
	if tail != "" && tail[0] != '#' {
		return "", "", errors.New("text follows the closing quote; add a missing quote, or enclose the value in another kind of quotes")
	}
	value = text[1:end]
	if quote == '"' {
		value = strings.NewReplacer(`\n`, "\n", `\r`, "\r", `\t`, "\t", `\"`, `"`, `\\`, `\`).Replace(value)
	}
	return value, rest, nil
}
