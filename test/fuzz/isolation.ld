/* Gathers the global variables of a fuzz target and of krg's code, so that isolation.c can reset them. */
SECTIONS {
    .program_data : {
        program_data_start = .;
        */targets/*.o(.data .data.*) */objects/*.a:*(.data .data.*)
        program_data_end = .;
    }
    .program_bss : {
        program_bss_start = .;
        */targets/*.o(.bss .bss.*) */objects/*.a:*(.bss .bss.*)
        program_bss_end = .;
    }
} INSERT BEFORE .bss;
