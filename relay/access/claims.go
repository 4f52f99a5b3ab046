package access

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	strictjson "github.com/go-jose/go-jose/v4/json"

	"github.com/sotto-relay/sotto/internal/wire/reason"
)

// Claims maps the names of required claims to their allowed values. A token needs every one of the
// claims, each with any of its values.
//
// Dots in a name lead into objects, as in "realm_access.roles", unless a claim has exactly that name.
// Numbers and booleans are compared as they are written in JSON. Of an array, one element must match, and
// of the claims "scope" and "scp", one word.
type Claims map[string][]string

const (
	clockSkew = time.Minute // how far the issuer's clock may be ahead

	// latestTime is the end of the year 9999. Today's time in milliseconds is seven times as much.
	latestTime = 253402300799
)

// An object is a decoded JSON object.
type object map[string]any

// parseObject matches names exactly and refuses duplicates, unlike encoding/json.
func parseObject(data []byte) (object, error) {
	if !json.Valid(data) {
		return nil, errors.New("it is not valid JSON")
	}
	var value any
	d := strictjson.NewDecoder(bytes.NewReader(data))
	d.SetNumberType(strictjson.UnmarshalJSONNumber)
	if d.Decode(&value) != nil {
		return nil, errors.New("it has two members with the same name")
	}
	o, ok := value.(map[string]any)
	if !ok {
		return nil, errors.New("it is not a JSON object")
	}
	return o, nil
}

// text returns a member that is a string, a number or a boolean, and otherwise "".
func (o object) text(name string) string {
	text, _ := scalar(o[name])
	return text
}

func scalar(value any) (text string, ok bool) {
	switch value.(type) {
	case string, strictjson.Number, bool:
		return fmt.Sprint(value), true
	}
	return "", false
}

// find returns the member with a name as in [Claims], or nil.
func (o object) find(name string) any {
	if value, ok := o[name]; ok {
		return value
	}
	for i := range len(name) {
		if inner, ok := o[name[:i]].(map[string]any); ok && name[i] == '.' {
			if value := object(inner).find(name[i+1:]); value != nil {
				return value
			}
		}
	}
	return nil
}

// values returns the texts of a claim that can match a required value.
func (o object) values(name string) (texts []string) {
	value := o.find(name)
	elements, isArray := value.([]any)
	if !isArray {
		elements = []any{value}
	}
	for _, element := range elements {
		if text, ok := scalar(element); ok {
			texts = append(texts, text)
		}
	}
	if name == "scope" || name == "scp" {
		texts = append(texts, strings.Fields(strings.Join(texts, " "))...)
	}
	return texts
}

// time returns the zero time if the claim is missing.
func (o object) time(name string) (time.Time, error) {
	if o[name] == nil {
		return time.Time{}, nil
	}
	number, _ := o[name].(strictjson.Number)
	switch seconds, err := strconv.ParseFloat(string(number), 64); {
	case err != nil:
		return time.Time{}, malformed(fmt.Sprintf("%q must be a number", name))
	case seconds > latestTime:
		return time.Time{}, malformed(fmt.Sprintf("%q must be in seconds since 1970, not in milliseconds", name))
	default:
		return time.Unix(int64(max(seconds, 0)), 0), nil
	}
}

func malformed(problem string) error {
	return unauthenticated("the token has malformed claims: " + problem)
}

// subject returns the claim "sub". It should be a string, but some issuers use a number.
func (o object) subject() (string, error) {
	switch o["sub"].(type) {
	case nil, string, strictjson.Number:
		return o.text("sub"), nil
	}
	return "", malformed(`"sub" must be a string or a number`)
}

// checkTimes returns the expiry time of a token that is valid now.
func checkTimes(claims object, now time.Time) (time.Time, error) {
	expiry, err := claims.time("exp")
	if err != nil {
		return expiry, err
	}
	switch start, err := claims.time("nbf"); {
	case err != nil:
		return expiry, err
	case expiry.IsZero():
		return expiry, unauthenticated(`the token has no expiry time ("exp")`)
	case !now.Before(expiry):
		return expiry, unauthenticated(reason.TokenExpired)
	case now.Add(clockSkew).Before(start):
		return expiry, unauthenticated(`the token is not valid yet ("nbf")`)
	}
	return expiry, nil
}

// requiredClaims returns a copy of c.Require that includes the issuer and the audience.
func requiredClaims(c *JWTConfig) (Claims, error) {
	required := make(Claims)
	if c.Require != nil {
		for name, values := range *c.Require {
			if name == "" || len(values) == 0 || slices.Contains(values, "") {
				return nil, fmt.Errorf("access: the required claim %q needs a name and values that are not empty", name)
			}
			required[name] = slices.Clone(values)
		}
	}
	for name, value := range map[string]string{"iss": c.Issuer, "aud": c.Audience} {
		if value != "" {
			required[name] = append(required[name], value)
		}
	}
	return required, nil
}

// check does not tell the holder of a token which values are required.
func (required Claims) check(claims object) error {
	matches := func(name string) bool {
		return required[name] == nil || slices.ContainsFunc(claims.values(name), func(v string) bool { return slices.Contains(required[name], v) })
	}
	audiences, isArray := claims["aud"].([]any)
	_, hasIssuer := claims["iss"].(string)
	switch {
	case required["iss"] != nil && !(hasIssuer && matches("iss")):
		return unauthenticated(`the token is from another issuer ("iss")`)
	case required["aud"] == nil && claims["aud"] != nil && (!isArray || len(audiences) > 0):
		return unauthenticated(`the token names an audience ("aud"), but the relay has none configured`)
	case !matches("aud"):
		return unauthenticated(`the token is for another audience ("aud")`)
	}
	for _, name := range slices.Sorted(maps.Keys(required)) {
		if !matches(name) {
			return unauthenticated(fmt.Sprintf("the token's claim %q is missing, or has no value that this relay accepts", name))
		}
	}
	return nil
}
