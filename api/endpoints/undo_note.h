/* The mark of an undo in history.
 *
 * An undo stores the note "undo", or "undo: TEXT" if the request has the note TEXT. A note needs no
 * new field in the log or in history. */
#ifndef API_ENDPOINTS_UNDO_NOTE_H_
#define API_ENDPOINTS_UNDO_NOTE_H_

#include "base/buf.h"

#define UNDO_NOTE "undo"
#define UNDO_NOTE_PREFIX UNDO_NOTE ": "

/* Appends the note that an undo stores. @text may be empty. */
static inline void undo_note_add(struct buf *out, struct slice text)
{
    buf_add_str(out, text.len > 0 ? UNDO_NOTE_PREFIX : UNDO_NOTE);
    buf_add_slice(out, text);
}

/* Removes the mark from *@note, and returns whether the note had it. */
static inline bool undo_note_strip(struct slice *note)
{
    const struct slice prefix = SLICE_LIT(UNDO_NOTE_PREFIX);
    if (!slice_is(*note, UNDO_NOTE) && !slice_starts(*note, prefix)) {
        return false;
    }
    *note = slice_from(*note, note->len < prefix.len ? note->len : prefix.len);
    return true;
}

#endif
