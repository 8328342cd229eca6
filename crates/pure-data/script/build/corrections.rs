//! The changes to the source of Lua. `src/tests/corrections.rs` tests them.

/// A file, a text in it, and the replacement of that text. `$0` is the old text.
pub const CORRECTIONS: &[(&str, &str, &str)] = &[
    // Similar strings get different hashes. Up to 1 KiB the hash is that of Redis, because it decides the
    // order of `pairs`. The rest is hashed in words, for speed.
    ("lstring.c", "step = (l>>5)+1;", "step = 1;"),
    (
        "lstring.c",
        "for (l1=l; l1>=step;",
        "unsigned long long word, sum = 0;
        for (l1 = l; l1 > 1024; l1 -= sizeof word) {
          memcpy(&word, str + l1 - sizeof word, sizeof word);
          sum = (sum ^ word) * 0x9E3779B97F4A7C15ULL;
          sum ^= sum >> 32;
        }
        for (h ^= (unsigned int)sum; l1>=step;",
    ),
    ("lstring.c", "ts->tsv.len == l", "ts->tsv.hash == h && $0"),
    // CVE-2014-5461: a function with `...` needs room for a second copy of its parameters.
    ("ldo.c", "luaD_checkstack(L, p->maxstacksize);", "luaD_checkstack(L, p->maxstacksize + p->numparams);"),
    // CVE-2015-4335: compiled code can read and write any memory, so every chunk is text.
    ("ldo.c", "(c == LUA_SIGNATURE[0]) ? luaU_undump : luaY_parser", "luaY_parser"),
    // CVE-2025-46817: indexes near the ends of `int`.
    ("lbaselib.c", "n = e - i + 1;", "n = (long long)e - i < INT_MAX ? e - i + 1 : 0;"),
    ("ltable.c", "cast(unsigned int, key-1)", "cast(unsigned int, key) - 1u"),
    // CVE-2025-46819: the lexer computes with the number of `=` in a long bracket as an `int`.
    ("llex.c", "count++;", r#"if (++count > 1 << 20) luaX_lexerror(ls, "invalid long string delimiter", 0);"#),
    // CVE-2025-49844: the name of a chunk stays on the stack, where the collector finds it.
    (
        "lparser.c",
        "luaX_setinput(L, &lexstate, z, luaS_new(L, name));",
        "setsvalue2s(L, L->top, luaS_new(L, name));
        incr_top(L);
        luaX_setinput(L, &lexstate, z, rawtsvalue(L->top - 1));",
    ),
    ("lparser.c", "return funcstate.f;", "L->top--; $0"),
    // The matcher of patterns is recursive. This depth fits into the stack of a script.
    ("lstrlib.c", "} MatchState;", "int depth; $0"),
    ("lstrlib.c", "ms.L = L;", "$0 ms.depth = 0;"),
    (
        "lstrlib.c",
        "static const char *match (MatchState *ms, const char *s, const char *p) {",
        r#"static const char *match_here (MatchState *, const char *, const char *);
        $0
          if (++ms->depth > 16384) luaL_error(ms->L, "pattern too complex");
          s = match_here(ms, s, p);
          ms->depth--;
          return s;
        }
        static const char *match_here (MatchState *ms, const char *s, const char *p) {"#,
    ),
    // The limit of memory is checked where a collection is safe. See `Budget` in `src/lua/budget.rs`.
    (
        "lgc.h",
        "#define luaC_checkGC(L) {",
        "#include \"ldo.h\"
        $0 lua_CFunction check = *(lua_CFunction *)G(L)->ud; if (check && check(L)) luaD_throw(L, LUA_ERRMEM);",
    ),
    // Between two cycles all objects are white, so a full collection needs no first sweep.
    ("lgc.c", "if (g->gcstate <= GCSpropagate) {", "if (g->gcstate == GCSpause) g->gcstate = GCSfinalize; $0"),
    // A cycle only halves the table of strings, and the buffer in which Lua joins strings.
    // A full collection frees all surplus.
    (
        "lgc.c",
        "  setthreshold(g);\n}\n\n\nvoid luaC_barrierf",
        "int size = g->strt.size;
        while (g->strt.nuse < cast(lu_int32, size / 4) && size > MINSTRTABSIZE * 2) size /= 2;
        if (size < g->strt.size) luaS_resize(L, size);
        if (luaZ_sizebuffer(&g->buff) > LUA_MINBUFFER) luaZ_resizebuffer(L, &g->buff, LUA_MINBUFFER);
        $0",
    ),
    // A walk through the table of strings would wait for the memory of each string. So it prefetches those of
    // later buckets. GCC removes calls of a function that only prefetches, unless it is inlined.
    (
        "lstring.h",
        "#define sizestring(s)",
        "static inline __attribute__((always_inline)) void luaS_prefetch (const stringtable *tb, int i) {
          if (i >= tb->size - 32) return;
          __builtin_prefetch(tb->hash[i + 32]);
          if (tb->hash[i + 16]) __builtin_prefetch(tb->hash[i + 16]->gch.next);
        }
        $0",
    ),
    ("lgc.c", "sweepwholelist(L, &g->strt.hash[g->sweepstrgc++]);", "luaS_prefetch(&g->strt, g->sweepstrgc); $0"),
    ("lstring.c", "GCObject *p = tb->hash[i];", "$0 luaS_prefetch(tb, i);"),
    // `sprintf` is slow. Positive integers of up to 14 digits have the same text without it.
    (
        "lvm.c",
        "lua_number2str(s, n);",
        "if (n >= 1 && n < 1e14 && n == (long long)n) {
          char *end = s + sizeof s, *first = end;
          for (long long rest = n; rest > 0; rest /= 10) *--first = '0' + rest % 10;
          setsvalue2s(L, obj, luaS_newlstr(L, first, end - first));
          return 1;
        }
        $0",
    ),
    // A command whose reply the script drops need not wait for another node.
    ("lapi.c", "LUA_API int lua_gettop (", "LUA_API int lua_wantedresults (lua_State *L) { return L->ci->nresults; }\n$0"),
];
