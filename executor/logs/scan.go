package logs

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	jsonv2 "github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"
)

const (
	// scanBuffer is how much a reader holds, unless a line is longer. maxStoredLine bounds an encoded line.
	scanBuffer, maxStoredLine = 64 << 10, 1 << 20
	// usualLine is more than most stored lines take.
	usualLine = 1 << 10
	// maxDisorder is how much older a line may be than one before it, as after the clock was corrected.
	maxDisorder = time.Minute
)

// asStored accepts all that a function may have put into a line's fields.
var asStored = jsonv2.JoinOptions(jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))

// visitor receives a line and its offset in its segment, and returns false to stop.
type visitor = func(line Line, offset int64) bool

// scan visits the matching lines between two positions, skipping deleted segments. It returns the
// new position, and false if it was stopped.
func (l *functionLog) scan(ctx context.Context, at, end position, q *Query, visit visitor) (position, bool, error) {
	numbers, err := l.segmentsFor(q, at, end)
	if err != nil {
		return at, false, err
	}
	s := newScanner(q)
	for _, number := range numbers {
		more, err := s.scanFile(l.path(number), at.from(number), end.within(number), visit)
		if err != nil || !more || ctx.Err() != nil {
			return at, false, err
		}
	}
	return end, true, nil
}

// tailStart returns the position after at from which q.Tail lines match. It reads the newest segment first.
func (l *functionLog) tailStart(ctx context.Context, at, end position, q *Query) (position, error) {
	numbers, err := l.segmentsFor(q, at, end)
	if err != nil {
		return position{}, err
	}
	s := newScanner(q)
	start := end
	missing := q.Tail
	for _, number := range slices.Backward(numbers) {
		offsets, err := s.lastOffsets(l.path(number), at.from(number), end.within(number), missing)
		if len(offsets) > 0 {
			start = position{number, offsets[max(len(offsets)-missing, 0)]}
		}
		missing -= len(offsets)
		if missing <= 0 || err != nil || ctx.Err() != nil {
			return start, err
		}
	}
	return start, nil
}

// lastOffsets returns the offsets of the matching lines in a part of a file. It may leave out all but the last count.
func (s *scanner) lastOffsets(path string, from, to int64, count int) (offsets []int64, err error) {
	note := func(_ Line, offset int64) bool {
		offsets = append(offsets, offset)
		return true
	}
	if info, err := os.Stat(path); err == nil {
		to = min(to, info.Size())
	}
	// The end usually has enough. If it begins within a line, that part does not decode.
	if usual := int64(count) * usualLine; usual < (to-from)/4 {
		if _, err = s.scanFile(path, to-usual, to, note); err != nil || len(offsets) >= count {
			return offsets, err
		}
		offsets = nil
	}
	_, err = s.scanFile(path, from, to, note)
	return offsets, err
}

// from returns where a segment begins for a reader that starts at p.
func (p position) from(segment uint64) int64 {
	if segment == p.segment {
		return p.offset
	}
	return 0
}

// within returns where a segment ends for a reader that stops at p.
func (p position) within(segment uint64) int64 {
	if segment == p.segment {
		return p.offset
	}
	return math.MaxInt64
}

// segmentsFor lists the segments between two positions, without those that lie outside the query's times.
func (l *functionLog) segmentsFor(q *Query, from, to position) ([]uint64, error) {
	if from.segment == to.segment { // a follower need not list the directory for each line
		return []uint64{to.segment}, nil
	}
	numbers, err := l.numbers()
	numbers = slices.DeleteFunc(numbers, func(n uint64) bool { return n < from.segment || n > to.segment })
	for !q.Since.IsZero() && len(numbers) > 1 {
		next := firstTime(l.path(numbers[1]))
		if next.IsZero() || next.After(q.Since.Add(-maxDisorder)) {
			break
		}
		numbers = numbers[1:]
	}
	for !q.Until.IsZero() && len(numbers) > 0 && firstTime(l.path(numbers[len(numbers)-1])).After(q.Until.Add(maxDisorder)) {
		numbers = numbers[:len(numbers)-1]
	}
	return numbers, err
}

// firstTime returns the time of a segment's first line, or the zero time if it cannot be read.
func firstTime(path string) time.Time {
	f, err := os.Open(path)
	if err != nil {
		return time.Time{}
	}
	defer f.Close() // read-only
	var line Line
	_ = json.NewDecoder(io.LimitReader(f, maxStoredLine)).Decode(&line) // a damaged line has no time
	return line.Time
}

// scanner finds a query's lines in segments. Decoding takes a hundred times as long as searching, so it
// decodes only the lines that contain a needle.
type scanner struct {
	q *Query
	// needle is in every stored line that matches, or empty. With folds, that holds in lower case.
	needle []byte
	folds  bool
	// foldsAll means that the needle has letters beyond ASCII.
	foldsAll    bool
	buf, folded []byte
}

func newScanner(q *Query) *scanner {
	s := &scanner{q: q}
	switch word := longestPlainWord(strings.ToLower(q.Text)); {
	case q.RequestID != "":
		s.needle = []byte(longestPlainWord(q.RequestID))
	case word != "":
		s.needle = []byte(word)
		s.folds = true
		s.foldsAll = utf8.RuneCountInString(word) < len(word)
	case severity(q.Level) > 0:
		s.needle = []byte(`"level":"`)
	}
	return s
}

// longestPlainWord returns the longest part of text that JSON stores unchanged, and that is in one field.
func longestPlainWord(text string) (longest string) {
	special := func(c rune) bool {
		return c <= ' ' || strings.ContainsRune("\"\\\u2028\u2029\ufffd", c) || hasCapitalOfOtherSize(c)
	}
	for word := range strings.FieldsFuncSeq(text, special) {
		if len(word) > len(longest) {
			longest = word
		}
	}
	return longest
}

// hasCapitalOfOtherSize reports whether a letter beyond ASCII is the lower case of one that fold leaves as it is, as ß is of ẞ.
func hasCapitalOfOtherSize(c rune) bool {
	for other := unicode.SimpleFold(c); c >= utf8.RuneSelf && other != c; other = unicode.SimpleFold(other) {
		if unicode.ToLower(other) == c && utf8.RuneLen(other) != utf8.RuneLen(c) {
			return true
		}
	}
	return false
}

// scanFile visits the matching lines between two offsets. A file that was deleted has none.
func (s *scanner) scanFile(path string, from, to int64, visit visitor) (bool, error) {
	if from >= to {
		return true, nil
	}
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return true, nil
	} else if err != nil {
		return false, fmt.Errorf("open log: %w", err)
	}
	defer f.Close() // read-only
	if size := min(to-from, scanBuffer); int64(len(s.buf)) < size {
		s.buf = make([]byte, size)
	}
	blocks := bufio.NewScanner(io.NewSectionReader(f, from, to-from))
	blocks.Buffer(s.buf, maxStoredLine)
	blocks.Split(wholeLines)
	for blocks.Scan() {
		if !s.scanBlock(blocks.Bytes(), from, visit) {
			return false, nil
		}
		from += int64(len(blocks.Bytes()))
	}
	if err := blocks.Err(); err != nil {
		return false, fmt.Errorf("scan log %s: %w", path, err)
	}
	return true, nil
}

// wholeLines is a [bufio.SplitFunc] for as many lines as have been read. It drops a partial line that a crash has left.
func wholeLines(data []byte, _ bool) (int, []byte, error) {
	end := bytes.LastIndexByte(data, '\n') + 1
	if end == 0 {
		return 0, nil, nil
	}
	return end, data[:end], nil
}

func (s *scanner) scanBlock(block []byte, offset int64, visit visitor) bool {
	haystack := block
	if s.folds {
		haystack = s.fold(block)
	}
	for at := 0; at < len(block); {
		hit := bytes.Index(haystack[at:], s.needle)
		if hit < 0 {
			break
		}
		start := bytes.LastIndexByte(block[:at+hit], '\n') + 1
		at = start + bytes.IndexByte(block[start:], '\n') + 1
		raw := block[start:at]
		if severity(s.q.Level) > 0 && hasInfoLevel(raw) {
			continue
		}
		var line Line
		if jsonv2.Unmarshal(raw, &line, asStored) == nil && s.q.Match(&line) && !visit(line, offset+int64(start)) {
			return false
		}
	}
	return true
}

// hasInfoLevel examines a stored line. Its own level comes before any in its fields.
func hasInfoLevel(raw []byte) bool {
	_, level, _ := bytes.Cut(raw, []byte(`"level":"`))
	return bytes.HasPrefix(level, []byte(`info"`))
}

// fold returns block with its letters in lower case, and at the same offsets. The result is valid until the next call.
func (s *scanner) fold(block []byte) []byte {
	s.folded = append(s.folded[:0], block...)
	for i, c := range s.folded {
		if c-'A' <= 'Z'-'A' {
			s.folded[i] = c + 'a' - 'A'
		}
	}
	for i := 0; s.foldsAll && i < len(s.folded); i++ {
		if s.folded[i] < utf8.RuneSelf {
			continue
		}
		c, size := utf8.DecodeRune(s.folded[i:])
		if lower := unicode.ToLower(c); lower != c && utf8.RuneLen(lower) == size {
			utf8.EncodeRune(s.folded[i:], lower)
		}
		i += size - 1
	}
	return s.folded
}
