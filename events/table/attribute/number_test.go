package attribute

import (
	"math/big"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

func TestNumbersAreCanonical(t *testing.T) {
	t.Parallel()
	zeros := strings.Repeat("0", 300_000)
	for text, want := range map[string]string{
		"-0.0":                   "0",
		"0e99999999999999999999": "0",
		"00042":                  "42",
		"+3.1400":                "3.14",
		"1.5E2":                  "150",
		"-.5":                    "-0.5",
		"5.":                     "5",
		"12e-4":                  "0.0012",
		"1e-130":                 "0." + zeros[:129] + "1",
		"9.9E+125":               "99" + zeros[:124],
		strings.Repeat("9", 38):  strings.Repeat("9", 38),
		"1" + zeros + "e-300000": "1",
		"1e" + zeros + "1":       "10",
	} {
		got := number(t, text)
		if got.String() != want || got != number(t, want) {
			t.Errorf("%s is %s, want %s", Excerpt(text), got, want)
		}
	}
	if got := number(t, "-2.5e3").Float64(); got != -2500 {
		t.Errorf("Float64 is %v", got)
	}
}

func TestParseNumberRefuses(t *testing.T) {
	t.Parallel()
	long := strings.Repeat("9", 300_000)
	for want, texts := range map[string][]string{
		"cannot be converted":   {"", ".", "-", "+-1", " 1", "1e", "e1", "1e1.5", "1.2.3", "NaN", "0x10", "1_0", "1e" + long + "x"},
		"Number overflow":       {"1e126", "-10e125", "1e999999999999", "1e" + long, long},
		"Number underflow":      {"1e-131", "0.1e-130", "1e-" + long},
		"38 significant digits": {long[:39], "0." + long},
	} {
		for _, text := range texts {
			_, err := ParseNumber(text)
			wantRefusal(t, err, want)
		}
	}
}

func TestArithmeticIsExactOrFails(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		a := anyNumber(t)
		b := anyNumber(t)
		x, _ := new(big.Rat).SetString(a.String())
		y, _ := new(big.Rat).SetString(b.String())
		if a.Cmp(b) != x.Cmp(y) {
			t.Fatalf("%s compares with %s as %d", a, b, a.Cmp(b))
		}
		check := func(operation func(Number) (Number, error), exact *big.Rat) {
			got, err := operation(b)
			want, wantErr := ParseNumber(exact.FloatString(maxDigits - minExponent))
			if got != want || (err == nil) != (wantErr == nil) {
				t.Fatalf("%s and %s give %s, %v; want %s, %v", a, b, got, err, want, wantErr)
			}
		}
		check(a.Add, new(big.Rat).Add(x, y))
		check(a.Sub, new(big.Rat).Sub(x, y))
	})
}

func FuzzParseNumber(f *testing.F) {
	for _, text := range []string{"0", "-1.50e+3", ".1E-129", "9e125"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		n, err := ParseNumber(text)
		if err != nil {
			wantRefusal(t, err, "")
			return
		}
		if again := number(t, n.String()); again != n {
			t.Errorf("%s reads back as %s", n, again)
		}
	})
}
