package attribute

import (
	"cmp"
	"errors"
	"math/big"
	"strconv"
	"strings"
)

// DynamoDB's limits on a number. The exponents are those of its first digit.
const (
	maxDigits   = 38
	minExponent = -130
	maxExponent = 125
)

// Number is an exact decimal of up to 38 significant digits, with a magnitude from 1e-130 to just
// under 1e126. Each number has one representation, so == works. The zero value is 0.
type Number struct {
	digits   string // has no leading or trailing zeros, and is empty for 0
	exponent int16  // the power of ten of the first digit
	negative bool
}

// ParseNumber reads a decimal with an optional sign, fraction and exponent. It returns an [*Error]
// for anything else, and for a number that it cannot hold exactly. It takes linear time.
func ParseNumber(text string) (Number, error) {
	if text == "" {
		return Number{}, Errorf("The parameter cannot be converted to a numeric value")
	}
	mantissa, scale, ok := cutExponent(text)
	mantissa, negative := cutSign(mantissa)
	whole, fraction, _ := strings.Cut(mantissa, ".")
	digits := whole + fraction
	if !ok || !isDigits(digits) {
		return Number{}, Errorf("The parameter cannot be converted to a numeric value: %s", Excerpt(text))
	}
	return newNumber(negative, digits, scale-int64(len(fraction)))
}

// NumberFromInt returns i as a number. Every integer fits.
func NumberFromInt(i int64) Number {
	digits, negative := cutSign(strconv.FormatInt(i, 10))
	n, _ := newNumber(negative, digits, 0)
	return n
}

// String prints the number as DynamoDB does: without an exponent or trailing zeros.
func (n Number) String() string {
	if n.digits == "" {
		return "0"
	}
	sign := ""
	if n.negative {
		sign = "-"
	}
	point := int(n.exponent) + 1
	switch {
	case point <= 0:
		return sign + "0." + strings.Repeat("0", -point) + n.digits
	case point >= len(n.digits):
		return sign + n.digits + strings.Repeat("0", point-len(n.digits))
	}
	return sign + n.digits[:point] + "." + n.digits[point:]
}

// Size counts one byte for the exponent, one for a minus sign, and one for each pair of digits.
// DynamoDB aligns the pairs with the decimal point, so 15 has one pair and 1.5 has two.
func (n Number) Size() int {
	if n.digits == "" {
		return 1
	}
	digits := len(n.digits)
	if n.exponent%2 == 0 {
		digits++
	}
	size := 1 + (digits+1)/2
	if n.negative {
		size++
	}
	return size
}

// Add returns the sum. It never rounds: if the exact sum does not fit, it returns an [*Error].
func (n Number) Add(other Number) (Number, error) {
	scale := min(n.scale(), other.scale())
	sum := new(big.Int).Add(n.units(scale), other.units(scale))
	digits, negative := cutSign(sum.String())
	return newNumber(negative, digits, int64(scale))
}

// Sub returns the difference. It fails like [Number.Add].
func (n Number) Sub(other Number) (Number, error) {
	if other.digits != "" {
		other.negative = !other.negative
	}
	return n.Add(other)
}

// Cmp returns -1, 0 or +1 as n is less than, equal to or greater than other.
func (n Number) Cmp(other Number) int {
	if n.sign() != other.sign() {
		return cmp.Compare(n.sign(), other.sign())
	}
	if n.exponent != other.exponent {
		return n.sign() * cmp.Compare(n.exponent, other.exponent)
	}
	return n.sign() * cmp.Compare(n.digits, other.digits)
}

// Float64 returns the nearest float, which is always finite.
func (n Number) Float64() float64 {
	f, _ := strconv.ParseFloat(n.String(), 64) // Every Number is within the range of a float64.
	return f
}

// cutExponent splits text at its exponent, which is 0 if there is none.
func cutExponent(text string) (mantissa string, exponent int64, ok bool) {
	at := strings.IndexAny(text, "eE")
	if at < 0 {
		return text, 0, true
	}
	written := text[at+1:]
	if digits, _ := cutSign(written); !isDigits(digits) {
		return "", 0, false
	}
	// ParseInt clamps an exponent that is out of range, and newNumber then names the direction.
	exponent, err := strconv.ParseInt(written, 10, 48)
	return text[:at], exponent, err == nil || errors.Is(err, strconv.ErrRange)
}

func cutSign(text string) (rest string, negative bool) {
	if rest, ok := strings.CutPrefix(text, "-"); ok {
		return rest, true
	}
	return strings.TrimPrefix(text, "+"), false
}

func isDigits(text string) bool {
	for i := range len(text) {
		if text[i] < '0' || text[i] > '9' {
			return false
		}
	}
	return text != ""
}

// newNumber returns the integer in digits times ten to the power of scale.
func newNumber(negative bool, digits string, scale int64) (Number, error) {
	digits = strings.TrimLeft(digits, "0")
	exponent := scale + int64(len(digits)) - 1
	digits = strings.TrimRight(digits, "0")
	switch {
	case digits == "":
		return Number{}, nil
	case exponent > maxExponent:
		return Number{}, Errorf("Number overflow. Attempting to store a number with magnitude larger than supported range")
	case exponent < minExponent:
		return Number{}, Errorf("Number underflow. Attempting to store a number with magnitude smaller than supported range")
	case len(digits) > maxDigits:
		return Number{}, Errorf("Attempting to store more than 38 significant digits in a Number")
	}
	return Number{digits: digits, exponent: int16(exponent), negative: negative}, nil
}

func (n Number) sign() int {
	switch {
	case n.digits == "":
		return 0
	case n.negative:
		return -1
	}
	return 1
}

// scale returns the power of ten of the last digit.
func (n Number) scale() int { return int(n.exponent) - len(n.digits) + 1 }

// units returns n divided by ten to the power of scale, which must not exceed n.scale().
func (n Number) units(scale int) *big.Int {
	units, _ := new(big.Int).SetString("0"+n.digits+strings.Repeat("0", n.scale()-scale), 10)
	if n.negative {
		units.Neg(units)
	}
	return units
}
