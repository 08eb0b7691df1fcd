/* reload OLD NEW: copies the tables of a data file without their flags, as mdb_load 0.9.35 does with its first table. */
#include <lmdb.h>
#include <stdio.h>

#define CHECK(call)                                               \
    do {                                                          \
        int rc = (call);                                          \
        if (rc) {                                                 \
            fprintf(stderr, "%s: %s\n", #call, mdb_strerror(rc)); \
            return 1;                                             \
        }                                                         \
    } while (0)

int main(int argc, char **argv) {
    if (argc != 3) return 2;
    MDB_txn *txns[2];
    for (int is_new = 0; is_new < 2; is_new++) {
        MDB_env *env;
        CHECK(mdb_env_create(&env));
        CHECK(mdb_env_set_maxdbs(env, 2));
        CHECK(mdb_env_set_mapsize(env, 1 << 26));
        CHECK(mdb_env_open(env, argv[1 + is_new], MDB_NOSUBDIR | MDB_NOLOCK | MDB_NOSYNC, 0664));
        CHECK(mdb_txn_begin(env, NULL, is_new ? 0 : MDB_RDONLY, &txns[is_new]));
    }
    const char *names[] = {"EVENTS", "META"};
    for (int table = 0; table < 2; table++) {
        MDB_dbi from, to;
        MDB_cursor *cursor;
        MDB_val key, value;
        CHECK(mdb_dbi_open(txns[0], names[table], 0, &from));
        CHECK(mdb_dbi_open(txns[1], names[table], MDB_CREATE, &to));
        CHECK(mdb_cursor_open(txns[0], from, &cursor));
        while (mdb_cursor_get(cursor, &key, &value, MDB_NEXT) == 0) CHECK(mdb_put(txns[1], to, &key, &value, 0));
    }
    CHECK(mdb_txn_commit(txns[1]));
    return 0;
}
