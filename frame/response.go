package frame

import "strconv"

// MaxRequest bounds the payload of a REQUEST frame in bytes, as spec json.md bounds
// its messages.
const MaxRequest = 64 << 10

// AppendResponse appends the payload of a RESPONSE frame that answers request number req (spec
// native.md, "Frame types"): an answer of the json dialect with "req" and "ok":true in it. answer must
// come from one of the Append functions for such answers, such as [AppendSubscribed].
func AppendResponse(dst []byte, req int64, answer []byte) []byte {
	dst = append(dst, answer[:len(answer)-1]...)
	dst = strconv.AppendInt(append(dst, `,"req":`...), req, 10)
	return append(dst, `,"ok":true}`...)
}

// AppendRefusal appends the payload of a RESPONSE frame that refuses request
// number req: {"req":N,"ok":false,"code":…,"msg":…}.
func AppendRefusal(dst []byte, req int64, code Code, msg string) []byte {
	dst = strconv.AppendInt(append(dst, `{"req":`...), req, 10)
	dst = AppendText(append(dst, `,"ok":false,"code":`...), code.String())
	return appendNamed(dst, `,"msg":`, msg)
}

// AppendRequest appends the payload of a REQUEST frame: the object body, with a member "req" added
// whose value is req. body must be an object of spec json.md with at least one member.
func AppendRequest(dst []byte, req int64, body []byte) []byte {
	dst = append(dst, body[:len(body)-1]...)
	return append(strconv.AppendInt(append(dst, `,"req":`...), req, 10), '}')
}

// A Response is the payload of a RESPONSE frame, as a client reads it.
type Response struct {
	Req     int64  // the number of the request that it answers, or zero for a notice
	Type    string // "t"; empty if it refuses
	Refused bool
	Code    Code   // why it refuses; zero if the name of the code is not known here
	Reason  string // the relay's text for the refusal; UTF-8, possibly empty
	Payload []byte // all of it: an object, valid as [Object] says

	fields Object
}

var errResponse = malformed("not a response")

// DecodeResponse decodes such a payload, which the result aliases. It returns ErrMalformed if the
// payload is not a JSON object, if it answers a request without saying whether that succeeded, or if
// it answers no request and has no type.
func DecodeResponse(b []byte) (*Response, error) {
	r := &Response{Payload: b}
	if err := r.fields.Parse(b); err != nil {
		return nil, err
	}
	r.Type = r.Text("t")
	req := r.fields.Get("req")
	if req == nil {
		if r.Type == "" {
			return nil, errResponse
		}
		return r, nil
	}
	done, ok := r.fields.Get("ok").Bool()
	var err error
	if r.Req, err = strconv.ParseInt(string(req), 10, 64); err != nil || r.Req < 1 || !ok {
		return nil, errResponse
	}
	if !done {
		r.Refused, r.Type = true, ""
		r.Code, r.Reason = CodeOf(r.Text("code")), r.Text("msg")
	}
	return r, nil
}

// Text returns the value of a member, or "" if the member is missing or is not a string.
func (r *Response) Text(name string) string { return string(r.fields.Text(r.fields.Get(name))) }

// Int returns the value of a member, or zero if the member is missing, is not an integer or does not
// fit in an int.
func (r *Response) Int(name string) int {
	n, err := strconv.Atoi(string(r.fields.Get(name)))
	if err != nil {
		return 0
	}
	return n
}

// Bool reports whether a member is true.
func (r *Response) Bool(name string) bool {
	b, _ := r.fields.Get(name).Bool()
	return b
}

// The answers that only extended sessions get.

// AppendDone appends {"t":…}: the answer to a request that returns no data.
func AppendDone(dst []byte, verb string) []byte { return appendNamed(dst, `{"t":`, verb) }

// AppendCard appends {"t":"get_card","card":…}. The card is in base64.
func AppendCard(dst []byte, card string) []byte {
	return appendNamed(dst, `{"t":"get_card","card":`, card)
}

// AppendGap appends {"t":"gap","topic":…}, the topic being a filter: publications
// that it matches were dropped.
func AppendGap(dst []byte, filter string) []byte {
	return appendNamed(dst, `{"t":"gap","topic":`, filter)
}

// AppendRoomGap appends {"t":"room_gap","room":…}: messages to that room were dropped.
func AppendRoomGap(dst []byte, room string) []byte {
	return appendNamed(dst, `{"t":"room_gap","room":`, room)
}
