/* Page accounting for an LMDB file. In an intact file, every page after the two meta pages belongs
 * to exactly one tree or appears exactly once in the free list. Only free pages may lie beyond the
 * end of the file: LMDB does not write a page that one transaction allocates and frees again.
 *
 * The file is read with pread() and every offset is checked, so a damaged file cannot cause a
 * crash. The structs below are version 1 of LMDB's file format, with 64-bit page numbers. */
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "registry/storage/tables_lmdb.h"

enum { META_PAGES = 2, DEPTH_MAX = 64, PAGE_SIZE_MIN = 512, PAGE_SIZE_MAX = 65536 };
enum { PAGE_BRANCH = 1, PAGE_LEAF = 2, PAGE_OVERFLOW = 4, PAGE_KINDS = 0x6f };
enum { NODE_OVERFLOW = 1, NODE_TABLE = 2 };

struct page_header {
    uint64_t number;
    uint16_t unused;
    uint16_t flags;
    union {
        uint16_t offsets_end; /* branch and leaf: 16-bit node offsets follow, up to this byte */
        uint32_t run;         /* overflow: the number of pages */
    };
};

/* The key follows it, and in a leaf the value or the number of its first overflow page. */
struct node_header {
    uint32_t size;  /* of the value; in a branch, the low bits of the child's page number */
    uint16_t flags; /* in a branch, the high bits */
    uint16_t key_size;
};

struct tree_record {
    uint64_t statistics[5];
    uint64_t root; /* UINT64_MAX: the tree is empty */
};

struct meta_page {
    struct page_header header;
    uint64_t unused[3];
    struct tree_record free_list;
    struct tree_record tables;
    uint64_t last_page;
    uint64_t txn;
};

enum tree_kind { TREE_FREE_LIST, TREE_TABLES, TREE_ROWS };

/* All functions return 0, MDB_CORRUPTED or an errno value. */
struct page_audit {
    int fd;
    uint64_t page_size;
    uint64_t txn;
    uint64_t pages;      /* according to the meta page */
    uint64_t file_pages; /* that the file really has */
    uint64_t claimed;
    uint8_t *bits; /* one for each page that is claimed */
};

static int audit_read(const struct page_audit *a, void *to, size_t size, uint64_t at)
{
    const ssize_t n = TEMP_FAILURE_RETRY(pread(a->fd, to, size, (off_t)at));
    if (n < 0) {
        return errno;
    }
    return (size_t)n == size ? 0 : MDB_CORRUPTED;
}

static int audit_claim(struct page_audit *a, uint64_t page, bool in_use)
{
    const uint8_t bit = (uint8_t)(1U << page % 8);
    if (page < META_PAGES || page >= a->pages || (in_use && page >= a->file_pages) ||
        (a->bits[page / 8] & bit) != 0) {
        return MDB_CORRUPTED;
    }
    a->bits[page / 8] |= bit;
    a->claimed++;
    return 0;
}

/* Claims the overflow pages from @first on, which hold a value of @size bytes. */
static int audit_overflow(struct page_audit *a, uint64_t first, uint64_t size)
{
    struct page_header header = {0};
    if (audit_claim(a, first, true) != 0) {
        return MDB_CORRUPTED;
    }
    int rc = audit_read(a, &header, sizeof header, first * a->page_size);
    if (rc != 0) {
        return rc;
    }
    if (header.number != first || (header.flags & PAGE_KINDS) != PAGE_OVERFLOW ||
        sizeof header + size > header.run * a->page_size) {
        return MDB_CORRUPTED;
    }
    for (uint64_t i = 1; rc == 0 && i < header.run; i++) {
        rc = audit_claim(a, first + i, true);
    }
    return rc;
}

/* Claims the pages in the free list record at the file offset @at: a count, then page numbers. */
static int audit_free_record(struct page_audit *a, uint64_t at, uint64_t size)
{
    enum { BATCH = 256 };
    uint64_t numbers[BATCH];
    uint64_t count = 0;
    int rc = audit_read(a, &count, sizeof count, at);
    if (rc == 0 && count >= size / sizeof count) {
        return MDB_CORRUPTED;
    }
    for (uint64_t done = 0; rc == 0 && done < count; done += BATCH) {
        const size_t n = count - done < BATCH ? count - done : BATCH;
        rc = audit_read(a, numbers, n * sizeof count, at + (1 + done) * sizeof count);
        for (size_t i = 0; rc == 0 && i < n; i++) {
            rc = audit_claim(a, numbers[i], false);
        }
    }
    return rc;
}

static uint64_t child_page(struct node_header node)
{
    return (uint64_t)node.flags << 32 | node.size;
}

/* Starts reading all children of the branch @page, which may be scattered over the file. */
static void audit_prefetch(const struct page_audit *a, const char *page, size_t offsets_end)
{
    uint16_t offset;
    struct node_header node;
    for (size_t at = sizeof(struct page_header); at < offsets_end; at += sizeof offset) {
        memcpy(&offset, page + at, sizeof offset);
        if (offset + sizeof node <= a->page_size) {
            memcpy(&node, page + offset, sizeof node);
            (void)posix_fadvise(a->fd, (off_t)(child_page(node) * a->page_size),
                                (off_t)a->page_size, POSIX_FADV_WILLNEED); /* only a hint */
        }
    }
}

static int audit_tree(struct page_audit *a, enum tree_kind kind, uint64_t number, unsigned depth);

/* Follows the node at @offset of @page, whose header has been checked. */
static int audit_node(struct page_audit *a,
                      enum tree_kind kind,
                      const char *page,
                      uint64_t offset,
                      unsigned depth)
{
    struct page_header header;
    struct node_header node;
    if (offset + sizeof node > a->page_size) {
        return MDB_CORRUPTED;
    }
    memcpy(&header, page, sizeof header);
    memcpy(&node, page + offset, sizeof node);
    const uint64_t value = offset + sizeof node + node.key_size;
    if (value > a->page_size) {
        return MDB_CORRUPTED;
    }
    if ((header.flags & PAGE_BRANCH) != 0) {
        return audit_tree(a, kind, child_page(node), depth + 1);
    }
    uint64_t value_in_file = header.number * a->page_size + value;
    if (value + (node.flags == NODE_OVERFLOW ? sizeof(uint64_t) : node.size) > a->page_size) {
        return MDB_CORRUPTED;
    }
    if (kind == TREE_TABLES) {
        struct tree_record table;
        if (node.flags != NODE_TABLE || node.size != sizeof table) {
            return MDB_CORRUPTED;
        }
        memcpy(&table, page + value, sizeof table);
        return audit_tree(a, TREE_ROWS, table.root, depth + 1);
    }
    int rc = node.flags == 0 ? 0 : MDB_CORRUPTED;
    if (node.flags == NODE_OVERFLOW) {
        uint64_t first;
        memcpy(&first, page + value, sizeof first);
        rc = audit_overflow(a, first, node.size);
        value_in_file = first * a->page_size + sizeof header;
    }
    if (rc != 0 || kind == TREE_ROWS) {
        return rc;
    }
    uint64_t freed_by = UINT64_MAX;
    if (node.key_size == sizeof freed_by) {
        memcpy(&freed_by, page + offset + sizeof node, sizeof freed_by);
    }
    return freed_by <= a->txn ? audit_free_record(a, value_in_file, node.size) : MDB_CORRUPTED;
}

static int audit_page(struct page_audit *a,
                      enum tree_kind kind,
                      const char *page,
                      uint64_t number,
                      unsigned depth)
{
    struct page_header header;
    memcpy(&header, page, sizeof header);
    const unsigned page_kind = header.flags & PAGE_KINDS;
    if (header.number != number || (page_kind != PAGE_BRANCH && page_kind != PAGE_LEAF) ||
        header.offsets_end > a->page_size) {
        return MDB_CORRUPTED;
    }
    if (page_kind == PAGE_BRANCH) {
        audit_prefetch(a, page, header.offsets_end);
    }
    int rc = 0;
    uint16_t offset;
    for (size_t at = sizeof header; rc == 0 && at < header.offsets_end; at += sizeof offset) {
        memcpy(&offset, page + at, sizeof offset);
        rc = audit_node(a, kind, page, offset, depth);
    }
    return rc;
}

/* Claims the page @number and all pages below it. No page is visited twice. */
static int audit_tree(struct page_audit *a, enum tree_kind kind, uint64_t number, unsigned depth)
{
    if (number == UINT64_MAX) {
        return 0;
    }
    if (depth > DEPTH_MAX || audit_claim(a, number, true) != 0) {
        return MDB_CORRUPTED;
    }
    char *page = malloc(a->page_size);
    if (page == NULL) {
        return ENOMEM;
    }
    int rc = audit_read(a, page, a->page_size, number * a->page_size);
    if (rc == 0) {
        rc = audit_page(a, kind, page, number, depth);
    }
    free(page);
    return rc;
}

int tables_audit(struct tables *t)
{
    MDB_envinfo info;
    MDB_stat st;
    struct stat file;
    struct meta_page meta = {0};
    if (mdb_env_info(t->env, &info) != 0 || mdb_env_stat(t->env, &st) != 0) {
        return EINVAL; /* They fail only without an environment. */
    }
    if (fstat(tables_fd(t), &file) != 0) {
        return errno;
    }
    if (st.ms_psize < PAGE_SIZE_MIN || st.ms_psize > PAGE_SIZE_MAX ||
        st.ms_psize % PAGE_SIZE_MIN != 0) {
        return MDB_CORRUPTED;
    }
    struct page_audit a = {.fd = tables_fd(t),
                           .page_size = st.ms_psize,
                           .txn = info.me_last_txnid,
                           .pages = (uint64_t)info.me_last_pgno + 1,
                           .file_pages = (uint64_t)file.st_size / st.ms_psize,
                           .claimed = META_PAGES};
    int rc = audit_read(&a, &meta, sizeof meta, a.txn % META_PAGES * a.page_size);
    if (rc != 0) {
        return rc;
    }
    if (meta.txn != a.txn || meta.last_page != info.me_last_pgno) {
        return MDB_CORRUPTED;
    }
    a.bits = calloc(a.pages / 8 + 1, 1);
    if (a.bits == NULL) {
        return ENOMEM;
    }
    rc = audit_tree(&a, TREE_FREE_LIST, meta.free_list.root, 0);
    if (rc == 0) {
        rc = audit_tree(&a, TREE_TABLES, meta.tables.root, 0);
    }
    free(a.bits);
    return rc == 0 && a.claimed != a.pages ? MDB_CORRUPTED : rc;
}
