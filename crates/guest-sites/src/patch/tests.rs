use super::function::Function;
use super::symbols::{Role, role};
use super::sys::{Pair, find_pair};
use super::{Group, Kind};

const START: u64 = 0x1000;

/// The offset, kind and moved length of each site in a function. `table` is read-only data at any address.
fn sites(code: &[&[u8]], table: &[u8]) -> Vec<(u64, Kind, usize)> {
    let code = code.concat();
    let function = |group| Function::new(&code, START, group, |_| table).expect("the code is valid");
    let all = [Group::Machine, Group::Threads].into_iter().flat_map(|group| function(group).sites());
    all.map(|site| (site.instructions[0].ip() - START, site.kind, site.code.len())).collect()
}

const LOCK_INC: &[u8] = &[0xF0, 0x48, 0xFF, 0x07];
const MOVE: &[u8] = &[0x48, 0x89, 0xF8];
const CALL: &[u8] = &[0xFF, 0xD0];
const RETURN: &[u8] = &[0xC3];

#[test]
fn a_short_site_takes_the_next_instruction_along() {
    assert_eq!(sites(&[MOVE, LOCK_INC, MOVE, RETURN], &[]), [(3, Kind::Atomic, 7)]);
}

#[test]
fn no_jump_covers_a_call_a_site_or_a_jump_target() {
    let skip_four: &[u8] = &[0x74, 4];
    assert_eq!(sites(&[MOVE, LOCK_INC, CALL], &[]), [(3, Kind::Atomic, 4)]);
    assert_eq!(sites(&[MOVE, LOCK_INC, LOCK_INC, RETURN], &[]), [(3, Kind::Atomic, 4), (7, Kind::Atomic, 5)]);
    assert_eq!(sites(&[skip_four, LOCK_INC, MOVE, RETURN], &[]), [(2, Kind::Atomic, 4)]);
}

#[test]
fn no_jump_covers_a_case_of_a_jump_table() {
    // lea rcx, [rip + 0x100]; add rax, rcx; jmp rax
    let switch: &[u8] = &[0x48, 0x8D, 0x0D, 0, 1, 0, 0, 0x48, 0x01, 0xC8, 0xFF, 0xE0];
    let entry = |offset: i32| (offset - 0x107).to_le_bytes();
    assert_eq!(sites(&[switch, LOCK_INC, MOVE, RETURN], &entry(12)), [(12, Kind::Atomic, 7)]);
    assert_eq!(sites(&[switch, LOCK_INC, MOVE, RETURN], &entry(16)), [(12, Kind::Atomic, 4)]);
    let computed_goto: &[u8] = &[0xFF, 0xE0];
    assert_eq!(sites(&[MOVE, computed_goto, LOCK_INC, MOVE, RETURN], &[]), [(5, Kind::Atomic, 4)]);
}

#[test]
fn bytes_within_an_instruction_are_no_site() {
    let (move_constant, rdtsc): (&[u8], &[u8]) = (&[0xB8, 0x0F, 0x31, 0xF3, 0x90], &[0x0F, 0x31]);
    assert_eq!(sites(&[move_constant, rdtsc, RETURN], &[]), [(5, Kind::Counter, 2)]);
}

#[test]
fn only_a_loop_that_loads_one_address_polls() {
    // movzx eax, byte [rdi]; inc REGISTER; test al, al; je back
    let counting = |register: u8| {
        sites(&[&[0x0F, 0xB6, 0x07, 0x48, 0xFF, register, 0x84, 0xC0, 0x74, 0xF6], RETURN], &[])
    };
    let (rcx, rdi) = (0xC1, 0xC7);
    assert_eq!(counting(rcx), [(0, Kind::Poll, 6)]);
    assert_eq!(counting(rdi), []);
}

/// A loop of these instructions that ends with `jne`.
fn looping(body: &[&[u8]]) -> Vec<(u64, Kind, usize)> {
    let length = u8::try_from(body.concat().len() + 2).expect("the loop is short");
    sites(&[&body.concat(), &[0x75, length.wrapping_neg()], RETURN], &[])
}

#[test]
fn a_loop_over_the_results_of_a_call_does_not_poll() {
    // cmp byte [REGISTER], 0
    let (rax, rdx, rbx) = (0x38, 0x3A, 0x3B);
    let testing = |register: u8| looping(&[MOVE, CALL, &[0x80, register, 0]]);
    assert_eq!([testing(rax), testing(rdx)], [[], []]);
    assert_eq!(testing(rbx), [(5, Kind::Poll, 5)]);
}

#[test]
fn a_loop_that_only_tests_the_result_of_a_call_may_poll() {
    // test al, al; mov rdi, rbx; inc rbx; inc rbp
    let (test, argument, next, count): (&[u8], &[u8], &[u8], &[u8]) =
        (&[0x84, 0xC0], &[0x48, 0x89, 0xDF], &[0x48, 0xFF, 0xC3], &[0x48, 0xFF, 0xC5]);
    let kinds = |body: &[&[u8]]| looping(body).into_iter().map(|it| it.1).collect::<Vec<_>>();
    assert_eq!(kinds(&[argument, CALL, count, test]), [Kind::CallPoll]);
    assert_eq!([kinds(&[argument, CALL, next, test]), kinds(&[CALL, CALL, test])], [[], []]);
}

#[test]
fn a_short_atomic_stays_only_if_its_loop_has_no_space_for_another_site() {
    let (decrement, test): (&[u8], &[u8]) = (&[0x48, 0xFF, 0xCD], &[0x84, 0xC0]);
    assert_eq!(looping(&[LOCK_INC, CALL, decrement]), [(0, Kind::Atomic, 4), (6, Kind::Poll, 5)]);
    assert_eq!(looping(&[LOCK_INC, CALL]), [(0, Kind::Retry, 4)]);
    assert_eq!(looping(&[LOCK_INC, test]), [(0, Kind::Atomic, 6)]);
}

#[test]
fn a_counter_of_coverage_is_no_site_and_hides_no_polling_loop() {
    // lock inc qword [rip + 0x1000]; cmp dword [rdi], 0; je back
    let code = [0xF0, 0x48, 0xFF, 0x05, 0, 0x10, 0, 0, 0x83, 0x3F, 0, 0x74, 13_u8.wrapping_neg(), 0xC3];
    let kinds = |llvm| {
        let mut function = Function::new(&code, START, Group::Threads, |_| &[]).expect("the code is valid");
        function.counters.llvm = llvm;
        let kinds: Vec<_> = function.sites().iter().map(|site| site.kind).collect();
        (kinds, function.counters.is_increment(&code, START))
    };
    assert_eq!(kinds(0x2008..0x2010), (vec![Kind::Poll], true));
    assert_eq!(kinds(0x2000..0x2008), (vec![Kind::Atomic], false));
}

/// The loops are those that rustc makes of `spin_loop` without optimization.
#[test]
fn a_pause_without_space_moves_to_an_instruction_that_leads_to_it() {
    let (test, pause): (&[u8], &[u8]) = (&[0xA8, 1], &[0xF3, 0x90]);
    let back = |distance: u8| [0xEB, distance.wrapping_neg()];
    assert_eq!(sites(&[CALL, test, &[0x75, 4], pause, &back(10), RETURN], &[]), [(4, Kind::Pause, 6)]);
    let target_of_a_jump: &[&[u8]] = &[CALL, test, &[0x75, 6], &[0xEB, 0], pause, &back(12), RETURN];
    assert_eq!(sites(target_of_a_jump, &[]), [(2, Kind::Pause, 6)]);
    assert_eq!(
        sites(&[CALL, pause, &back(6), RETURN], &[]),
        [(2, Kind::Pause, 2)],
        "no stub can make a call"
    );
}

#[test]
fn a_jump_back_to_a_return_is_no_loop() {
    // cmp byte [rdi], 0; je back
    let back = |distance: u8| [0x80, 0x3F, 0, 0x74, distance.wrapping_neg()];
    assert_eq!(sites(&[MOVE, &back(8), RETURN], &[]), [(0, Kind::Poll, 6)]);
    assert_eq!(sites(&[MOVE, RETURN, &back(9), RETURN], &[]), []);
    assert_eq!(sites(&[RETURN, LOCK_INC, &back(10), RETURN], &[]), [(1, Kind::Atomic, 7)]);
}

#[test]
fn both_mangling_schemes_are_known() {
    for (name, expected) in [
        ("_ZN4core4sync6atomic11atomic_load17h0E", Some(Role::Atomic)),
        ("_RINvNtNtCs1a2B_4core4sync6atomic12atomic_storehECs3_4shop", Some(Role::Atomic)),
        ("_ZN4core4sync6atomic10AtomicBool4load17h0E", None),
        (
            "_ZN68_$LT$alloc..sync..Arc$LT$T$C$A$GT$$u20$as$u20$core..clone..Clone$GT$5clone17h0E",
            Some(Role::Bookkeeping),
        ),
        ("_RNvMNtNtCs1a2B_3std6thread2idNtB2_8ThreadId3new", Some(Role::Bookkeeping)),
        ("_ZN3std4sync6poison5mutex14Mutex$LT$T$GT$4lock17h0E", None),
        ("_R\0_RNvCs1_3std6thread2id", None),
    ] {
        assert_eq!(role(name.as_bytes()), expected, "{name}");
    }
}

#[test]
fn a_pair_is_found_at_each_offset() {
    let pair = Pair { bytes: [0x70, 0x80], masks: [0xF0, 0x80] };
    for length in 2..50 {
        for offset in 0..length - 1 {
            let mut bytes = vec![0x7F; length];
            bytes[offset + 1] = 0xE5;
            assert_eq!(find_pair(&bytes, 0, pair), Some(offset));
            assert_eq!(find_pair(&bytes, offset + 1, pair), None);
        }
    }
}
